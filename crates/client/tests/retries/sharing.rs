//! Shared calls, in the situations that the conformance suite cannot force.

use super::*;

/// A queue with four calls in flight that are never answered. The calls after them get `acts`.
async fn busy(acts: impl IntoIterator<Item = Act>) -> (Scripted, ticketrail_client::Queue) {
    let scripted = Scripted::of(std::iter::repeat_n(Act::Hang, 4).chain(acts));
    let long = Duration::from_secs(300);
    let policy = RetryPolicy { timeout: long, attempt_timeout: long, ..RetryPolicy::default() };
    let client =
        Client::builder().address(serve(&scripted).await.to_string()).retry(policy).connect().expect("a client");
    let queue = client.queue("orders");
    (0..4).for_each(|_| drop(tokio::spawn(queue.send("held").into_future())));
    until("four calls", || scripted.ids().len() == 4).await;
    (scripted, queue)
}

/// The messages of each call after those four, with its number in the session.
fn calls(scripted: &Scripted) -> Vec<(usize, u64)> {
    let sizes = scripted.0.lock().expect("the script").sizes.clone();
    sizes.into_iter().zip(scripted.ids().iter().map(|id| id.seq)).skip(4).collect()
}

async fn send_two(queue: &ticketrail_client::Queue) -> [Result<ticketrail_client::Sent, Error>; 2] {
    tokio::join!(queue.send("a").into_future(), queue.send("b").into_future()).into()
}

#[tokio::test]
async fn an_item_that_leaves_while_it_gathers_is_never_sent_and_a_large_one_goes_alone() {
    let (scripted, queue) = busy([]).await;
    tokio::select! {
        biased;
        _ = queue.send("leaves").into_future() => panic!("it gathers"),
        () = std::future::ready(()) => {}
    }
    let (small, large) = tokio::join!(send_two(&queue), queue.send(vec![0; 33 << 10]).into_future());
    assert!(small.iter().all(Result::is_ok) && large.is_ok());
    let mut sizes: Vec<_> = calls(&scripted).into_iter().map(|(size, _)| size).collect();
    sizes.sort_unstable();
    assert_eq!(sizes, [1, 2]);
}

#[tokio::test]
async fn no_call_has_more_than_a_hundred_or_256_kib() {
    assert_eq!(merged(230, 1).await, [30, 100, 100]);
    assert_eq!(merged(20, 30_000).await, [4, 8, 8]);
}

/// The messages in each call, for `count` of so many `bytes`.
async fn merged(count: usize, bytes: usize) -> Vec<usize> {
    let (scripted, queue) = busy([]).await;
    let mut sends: Vec<_> = (0..count).map(|_| queue.send(vec![0; bytes]).into_future()).collect();
    // All of them gather before any timer can fire.
    for send in &mut sends {
        assert!(send.as_mut().poll(&mut Context::from_waker(std::task::Waker::noop())).is_pending());
    }
    for send in sends {
        send.await.expect("sent");
    }
    let mut sizes: Vec<_> = calls(&scripted).into_iter().map(|(size, _)| size).collect();
    sizes.sort_unstable();
    sizes
}

#[tokio::test]
async fn after_doubt_a_full_queue_changes_no_id_and_a_refusal_is_unknown() {
    let lost = || Act::Refuse(Code::Unavailable, "");
    let (scripted, queue) = busy([lost(), Act::Full(Duration::from_millis(1)), Act::Replay]).await;
    assert!(send_two(&queue).await.iter().all(Result::is_ok));
    assert_eq!(calls(&scripted), [(2, 5); 3]);

    let (scripted, queue) = busy([lost(), Act::Refuse(Code::PermissionDenied, "PERMISSION_DENIED")]).await;
    assert_eq!(
        send_two(&queue).await.map(|sent| sent.map_err(|error| error.effect()).err()),
        [Some(Effect::Unknown); 2]
    );
    assert_eq!(calls(&scripted), [(2, 5); 2]);
}

#[tokio::test]
async fn after_a_refusal_each_item_goes_alone() {
    let invalid = || Act::Refuse(Code::InvalidArgument, "INVALID");
    let after_doubt = vec![Act::Refuse(Code::Unavailable, ""), invalid()];
    for (acts, sizes) in [(vec![invalid()], vec![2, 1, 1]), (after_doubt, vec![2, 2, 1, 1])] {
        let (scripted, queue) = busy(acts).await;
        assert!(send_two(&queue).await.iter().all(Result::is_ok));
        assert_eq!(calls(&scripted).into_iter().map(|(size, _)| size).collect::<Vec<_>>(), sizes);
    }
}
