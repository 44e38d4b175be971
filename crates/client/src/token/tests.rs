use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use ticketrail_poll::DEADLINE;

use super::*;

/// A token whose source reports each request, and hangs until it is given an answer. It panics at the answer `panic`.
fn scripted(origin: Origin) -> (Token, SyncSender<&'static str>, Receiver<Option<String>>) {
    let ((answer, answers), (asked, requests)) = (sync_channel::<&str>(8), sync_channel(8));
    let answers = Mutex::new(answers);
    let token = Token::new(origin, move |request| {
        asked.send(request.refused.clone()).map_err(io::Error::other)?;
        let text = answers.lock().expect("the lock").recv().map_err(io::Error::other)?;
        assert_ne!(text, "panic");
        Ok(text.to_owned())
    });
    answer.send("old").expect("room");
    token.start().expect("a token");
    assert_eq!(requests.recv(), Ok(None));
    (token, answer, requests)
}

fn refusal() -> Refused {
    Refused { sent_at: retry::now(), at: retry::now(), is_unauthenticated: true }
}

/// As [`Token::renew`], however slow the machine is.
async fn renewed(token: &Token, refused: Refused) -> Renewal {
    ticketrail_poll::until_async("a renewal", async || token.advance(refused).is_ok()).await;
    token.renew(refused, DEADLINE).await
}

fn text(token: &Token) -> String {
    token.current().expect("a value").text.clone()
}

#[tokio::test]
async fn a_source_that_hangs_is_called_once_and_the_last_token_serves() {
    let (token, _answer, requests) = scripted(Origin::Provider);
    for _ in 0..3 {
        token.lock().asked_at = retry::now().checked_sub(FRESH_FOR);
        assert_eq!(text(&token), "old");
    }
    assert!(matches!(token.renew(refusal(), Duration::ZERO).await, Renewal::Late(_)));
    assert_eq!(requests.recv_timeout(DEADLINE), Ok(None));
    assert!(requests.try_recv().is_err());
}

#[tokio::test]
async fn refusals_share_one_renewal_and_a_provider_hears_which_token_was_refused() {
    let (token, answer, requests) = scripted(Origin::Provider);
    for (refused, expected) in [("old", Renewal::Changed), ("new", Renewal::Unchanged)] {
        answer.send("new").expect("room");
        for refusal in [refusal(), refusal()] {
            assert_eq!(renewed(&token, refusal).await, expected);
        }
        assert_eq!(Vec::from_iter(requests.try_iter()), [Some(refused.to_owned())]);
    }
}

#[tokio::test]
async fn a_source_that_has_panicked_is_called_again() {
    let (token, answer, _requests) = scripted(Origin::Provider);
    answer.send("panic").expect("room");
    assert!(matches!(renewed(&token, refusal()).await, Renewal::Late(why) if why.contains("panicked")));
    answer.send("new").expect("room");
    assert_eq!(renewed(&token, refusal()).await, Renewal::Changed);
}

#[tokio::test]
async fn the_accepted_token_stands_in_for_one_that_cannot_be_verified() {
    let (token, _answer, _requests) = scripted(Origin::Provider);
    assert!(!token.may_recover());
    token.accept(token.current().expect("a value"));
    assert!(token.may_recover());
    token.lock().store("new".to_owned()).expect("a token");
    token.fall_back_from(&token.current().expect("a value"));
    assert_eq!(token.renew(refusal(), DEADLINE).await, Renewal::Changed);
    assert_eq!(text(&token), "old");
    for other in ["new", "old"] {
        token.switch_from(&token.current().expect("a value"));
        assert_eq!(text(&token), other);
    }
}

#[tokio::test]
async fn the_refusal_of_a_fixed_token_stands() {
    let (token, _answer, _requests) = scripted(Origin::Fixed);
    token.accept(token.current().expect("a value"));
    assert_eq!(token.renew(refusal(), DEADLINE).await, Renewal::Unchanged);
    assert!(!token.may_recover());
}
