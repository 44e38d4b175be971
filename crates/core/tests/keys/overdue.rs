//! A step that its saga has withdrawn keeps its slot while its work runs.

use ticketrail_core::command::{CancelSaga, Expire, ExpiredLease, Extend, Release, SagaChange, SagaVerb};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::SettleOutcome;

use super::sagas::{output, sends, shop, start};
use super::*;
use crate::saga_events::shop::{Shop, key};

const OVERDUE: Verdict = Verdict::Extend(Extend { lease_ms: 20_000, overdue: true });

fn receive(shop: &mut Shop) -> Option<Delivery> {
    shop.receives(Receive { queues: vec![queue("label")], max: 1, lease_ms: 10_000, ..Receive::default() }).pop()
}

/// Lets time pass, and ends the leases that have expired.
fn pass(shop: &mut Shop, ms: u64) {
    shop.waits(ms);
    let Answer::Leases(all) = shop.ask(&Query::Leases { after: None, limit: 10 }) else { panic!("expected leases") };
    let leases =
        all.iter().map(|it| ExpiredLease { queue: it.queue.0, sequence: it.sequence, granted_index: it.granted_index });
    shop.does(Command::Expire(Expire { leases: leases.collect() }));
}

/// `o-1` is cancelled while it has the only slot, for which `o-2` waits.
fn cancelled() -> (Shop, Delivery) {
    let mut shop = shop(vec![sends("label", "")]);
    shop.does(update("label", QueueSettings { key_max_leased: Some(1), ..QueueSettings::default() }));
    assert_eq!(["o-1", "o-2"].map(|id| start(&mut shop, id, "")), [Ok(()), Ok(())]);
    let running = receive(&mut shop).expect("a step");
    let saga = vec![SagaChange { saga: Some(key("o-1")), verb: Some(SagaVerb::Cancel(CancelSaga::default())) }];
    shop.does(Command::Commit(Commit { saga, atomic: true, ..Commit::default() }));
    assert!(matches!(shop.settles(&running, OVERDUE), SettleOutcome::Extended(it) if it.remaining_ms == 20_000));
    (shop, running)
}

#[test]
fn the_saga_goes_on_in_time_and_the_slot_is_free_when_the_work_ends() {
    let (mut shop, running) = cancelled();
    pass(&mut shop, 9_999);
    assert_eq!(shop.works("label.undo").len(), 0);
    pass(&mut shop, 1);
    assert_eq!(shop.works("label.undo").len(), 1);
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Compensated));
    shop.settles(&running, OVERDUE);
    pass(&mut shop, 19_999);
    let late = shop.settles(&running, output(""));
    assert!(matches!(late, SettleOutcome::Rejected(it) if matches!(it.rejection, Some(Rejection::LeaseLost(_)))));
    assert!(receive(&mut shop).is_none());
    assert!(matches!(shop.settles(&running, Verdict::Release(Release::default())), SettleOutcome::Dropped(_)));
    assert!(receive(&mut shop).is_some());
    assert_eq!(shop.works("label.undo").len(), 0);
}

#[test]
fn the_slot_of_a_worker_that_has_died_expires() {
    let (mut shop, _) = cancelled();
    pass(&mut shop, 19_999);
    assert!(receive(&mut shop).is_none());
    pass(&mut shop, 1);
    assert!(receive(&mut shop).is_some());
}

#[test]
fn an_ack_counts_until_the_saga_stops_waiting() {
    for (ms, counts) in [(9_999, true), (10_000, false)] {
        let (mut shop, running) = cancelled();
        shop.waits(ms);
        assert_eq!(matches!(shop.settles(&running, output("")), SettleOutcome::Acked(_)), counts);
    }
}
