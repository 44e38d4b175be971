//! What a node needs for a client that cannot take its reply.

use ticketrail_core::command::{
    Command, Commit, Content, Enqueue, Expire, ExpiredLease, Failure, QueueSettings, Receive, Release, SagaChange,
    SagaDefinition, SagaStep, SagaVerb, StartSaga, UseFormat, Verdict,
};
use ticketrail_core::query::{Delivery, SagaPhase};
use ticketrail_core::reply::{Answered, SettleOutcome};
use ticketrail_core::{Answer, Query, Request, RequestId, next_message_bytes};

use crate::saga_events::shop::{Shop, key, queue, step};

fn send(shop: &mut Shop, name: &str, sizes: &[usize]) {
    let content = |bytes: &usize| Content { body: vec![0; *bytes].into(), ..Content::default() };
    shop.sends_to(
        name,
        sizes.iter().map(|bytes| Enqueue { message: Some(content(bytes)), ..Enqueue::default() }).collect(),
    );
}

fn receive_with_id(shop: &mut Shop, token_low: u64) -> Option<Delivery> {
    let receive = Command::Receive(Receive { queues: vec![queue("orders")], max: 1, ..Receive::default() });
    let answered = shop.requests(Request::of(RequestId { token_low, ..RequestId::default() }, receive));
    let Ok(Answered::Received(received)) = answered else { panic!("expected leases") };
    let Answer::Deliveries(mut found) = shop.ask(&Query::Deliver(received)) else { panic!("expected deliveries") };
    found.pop()
}

fn releases(shop: &mut Shop, delivery: &Delivery, unless_repeated: bool) -> bool {
    matches!(
        shop.settles(delivery, Verdict::Release(Release { unless_repeated, ..Release::default() })),
        SettleOutcome::Readied(_)
    )
}

/// Ends all leases, and waits for the backoff.
fn expire(shop: &mut Shop) {
    let Answer::Leases(leases) = shop.ask(&Query::Leases { after: None, limit: 9 }) else { panic!("expected leases") };
    let leases = leases.iter().map(|it| ExpiredLease {
        queue: it.queue.0,
        sequence: it.sequence,
        granted_index: it.granted_index,
    });
    shop.waits(61_000);
    shop.does(Command::Expire(Expire { leases: leases.collect() }));
    shop.waits(20_000);
}

#[test]
fn an_expiry_is_a_failure_only_if_some_reply_with_the_lease_may_have_arrived() {
    let cut = Release { unless_repeated: true, unseen: true, awaits_repeat: true };
    for arrivals in [&[false][..], &[true], &[false, false], &[false, true], &[true, false], &[false, true, false]] {
        let shop = &mut Shop::empty();
        send(shop, "orders", &[1]);
        for has_arrived in arrivals {
            let lease = receive_with_id(shop, 1).expect("the same lease");
            if !has_arrived {
                shop.settles(&lease, Verdict::Release(cut));
            }
        }
        expire(shop);
        let again = receive_with_id(shop, 2).expect("a new lease");
        assert_eq!((again.receive_count, again.failures), (2, arrivals.contains(&true).into()), "{arrivals:?}");
    }
}

#[test]
fn of_a_repeat_and_the_release_by_a_node_the_first_one_wins() {
    let shop = &mut Shop::empty();
    send(shop, "orders", &[1]);
    let first = receive_with_id(shop, 1).expect("a lease");
    assert_eq!(receive_with_id(shop, 1).as_ref(), Some(&first));
    assert!(!releases(shop, &first, true));
    assert!(releases(shop, &first, false), "expected that the worker can still release it");
    let second = receive_with_id(shop, 2).expect("a lease");
    assert!(releases(shop, &second, true));
    assert_eq!(receive_with_id(shop, 2), None);
}

#[test]
fn a_rejected_pivot_is_in_doubt_only_if_a_worker_may_have_seen_an_earlier_lease() {
    let compensates = |unseen: [bool; 2], is_repeated: bool| {
        let shop = &mut Shop::empty();
        let steps = vec![SagaStep { queue: "orders".into(), pivot: true, ..step("pay") }];
        shop.puts(SagaDefinition { name: "order".into(), deadline_ms: 3_600_000, steps, ..SagaDefinition::default() })
            .expect("a definition");
        let saga = vec![SagaChange { saga: Some(key("o-1")), verb: Some(SagaVerb::Start(StartSaga::default())) }];
        shop.does(Command::Commit(Commit { saga, atomic: true, ..Commit::default() }));
        for (id, unseen) in (1..).zip(unseen) {
            let lease = receive_with_id(shop, id).expect("a lease");
            if is_repeated {
                receive_with_id(shop, id);
            }
            shop.settles(&lease, Verdict::Release(Release { unless_repeated: unseen, unseen, awaits_repeat: id == 2 }));
            expire(shop);
        }
        let last = receive_with_id(shop, 3).expect("a lease");
        shop.settles(&last, Verdict::Reject(Failure::default()));
        shop.phase("o-1") == Some(SagaPhase::Compensated)
    };
    assert!(compensates([true, true], false));
    for (unseen, is_repeated) in [([true, false], false), ([false, true], false), ([true, true], true)] {
        assert!(!compensates(unseen, is_repeated));
    }
}

#[test]
fn in_format_11_a_repeat_leaves_its_lease_as_it_is() {
    let shop = &mut Shop::in_format(UseFormat { format: 11 });
    send(shop, "orders", &[1]);
    let [_, repeated] = [1, 1].map(|id| receive_with_id(shop, id).expect("a lease"));
    assert!(releases(shop, &repeated, true));
}

#[test]
fn a_first_message_that_is_too_large_stays_where_it_is() {
    let keyed = QueueSettings { key_by: Some("group".into()), ..QueueSettings::default() };
    for settings in [QueueSettings::default(), keyed] {
        let shop = &mut Shop::empty();
        shop.creates("orders", settings);
        send(shop, "orders", &[9_000, 1]);
        send(shop, "other", &[2]);
        let next = |shop: &Shop| next_message_bytes(&shop.view, shop.info("orders").id).expect("no fault");
        let bytes = next(shop).expect("a message");
        let mut receive = |max_first_bytes| -> Vec<_> {
            let queues = vec![queue("orders"), queue("other")];
            let got = shop.receives(Receive { queues, max: 9, max_first_bytes, ..Receive::default() });
            got.iter().map(|one| (one.content.body.len(), one.receive_count)).collect()
        };
        assert_eq!(receive(bytes - 1), [(2, 1)]);
        assert_eq!(receive(bytes - 1), []);
        assert_eq!(receive(bytes), [(9_000, 1), (1, 1)]);
        assert_eq!(next(shop), None);
    }
}
