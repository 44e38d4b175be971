//! A group with more overdue messages than one request lets in.

use ticketrail_core::command::{Command, Commit, Content, Enqueue, QueueRef, Receive};
use ticketrail_core::limits::GROUP_OVERDUE;
use ticketrail_core::reply::{Answered, PartRefused, Rejection};

use crate::saga_events::shop::Shop;

fn orders() -> QueueRef {
    QueueRef { namespace: "shop".into(), name: "orders".into() }
}

fn send(bodies: impl Iterator<Item = usize>, delay_ms: u64) -> Command {
    let content = |body: usize| Some(Content { body: body.to_string().into(), ..Content::default() });
    let enqueue =
        bodies.map(|body| Enqueue { message: content(body), group: "g".into(), delay_ms, ..Enqueue::default() });
    let (queues, enqueue) = (vec![orders()], enqueue.collect());
    Command::Commit(Commit { queues, enqueue, atomic: true, auto_create: true, ..Commit::default() })
}

#[test]
fn a_send_is_refused_rather_than_overtake_them() {
    for overdue in [GROUP_OVERDUE, GROUP_OVERDUE + 1] {
        let mut shop = Shop::empty();
        shop.does(send(0..overdue, 1_000));
        shop.now += 2_000;
        let last = send(overdue..overdue + 1, 0);
        if overdue > GROUP_OVERDUE {
            let Err(Rejection::PartRefused(PartRefused { why: Some(why), .. })) = shop.tries(last.clone()) else {
                panic!("expected a refusal");
            };
            assert!(matches!(why.rejection, Some(Rejection::Full(full)) if full.bound == "group_overdue"));
            shop.waits(1);
        }
        shop.does(last);
        let receive = Receive { queues: vec![orders()], max: 1_000, auto_ack: true, ..Receive::default() };
        let Answered::Received(received) = shop.does(Command::Receive(receive)) else { panic!("expected messages") };
        let sequences: Vec<u64> = received.taken.iter().map(|taken| taken.id.sequence).collect();
        assert_eq!(sequences, Vec::from_iter(1..=overdue as u64 + 1));
    }
}
