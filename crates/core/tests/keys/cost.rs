//! What an entry reads does not grow with the keys, nor with the entries that were deleted. `TICKETRAIL_KEYS` sets how many
//! keys or messages are "many".

use ticketrail_core::command::{Ack, DeleteQueue, PurgeQueue, Target};
use ticketrail_core::limits::{RECEIVE_TURNS, SCAN_NUMBERS};

use super::*;

fn many() -> usize {
    std::env::var("TICKETRAIL_KEYS").map_or(10_000, |text| text.parse().expect("a number of keys"))
}

/// The most that an entry may read in one step over deleted entries.
const STEP: usize = SCAN_NUMBERS as usize + 100;

fn seller(delivery: &Delivery) -> &str {
    &delivery.content.headers["seller"]
}

/// What each of 30 receives and acks reads, if all but `free` keys are held by a lease.
fn reads_of_deliveries(keys: usize, free: usize) -> Vec<(usize, usize)> {
    let mut labels = Labels::new(QueueSettings { key_max_leased: Some(1), ..by_seller() });
    labels.sends((free..keys).flat_map(|key| [sold_by(key), sold_by(key)]));
    assert_eq!(labels.leases_all(usize::MAX).len(), keys - free);
    labels.sends((0..40).flat_map(|_| 0..free).map(sold_by));
    assert_eq!(labels.info("labels").stats.keys.map(|stats| stats.held_keys), Some((keys - free) as u64));
    let deliver = |_| {
        let deliveries = labels.leases(1);
        let of_receive = labels.reads;
        assert_eq!(deliveries.len(), 1);
        labels.settles(&deliveries, &Verdict::Ack(Ack::default()));
        (of_receive, labels.reads)
    };
    (0..30).map(deliver).collect()
}

#[test]
fn a_delivery_reads_as_much_among_many_held_keys_as_among_ten() {
    let among_ten = reads_of_deliveries(10, 2);
    assert_eq!(reads_of_deliveries(many(), many() / 100), among_ten);
    assert!(among_ten.iter().all(|(receive, ack)| *receive < 20 && *ack < 20), "{among_ten:?}");
}

#[test]
fn a_key_waits_for_one_turn_of_a_flood() {
    let mut labels = Labels::new(by_seller());
    labels.does(rule("labels", "a", KeyRule { weight: Some(4), ..KeyRule::default() }));
    labels.sends((0..many()).map(|_| sold_by("a")).chain([sold_by("b")]));
    assert_eq!(labels.leases(6).iter().map(seller).collect::<String>(), "aaaaba");
}

/// A's message is the head of the lane while B's deliveries leave holes behind it. B's last one is behind those.
fn with_holes() -> Labels {
    let mut labels = Labels::new(by_seller());
    labels.does(rule("labels", "a", paused(true)));
    labels.sends([sold_by("a")]);
    labels.sends((0..many()).map(|_| sold_by("b")));
    while labels.offered() > 0 {
        labels.receives(1_000, true);
    }
    labels.elapsed_ms += 5;
    labels.sends([sold_by("b")]);
    labels
}

#[test]
fn the_head_of_a_lane_passes_holes_in_bounded_steps() {
    let mut labels = with_holes();
    labels.does(rule("labels", "b", paused(true)));
    labels.does(rule("labels", "a", paused(false)));
    assert_eq!(labels.leases(10).iter().map(seller).collect::<String>(), "a");
    assert!(labels.reads < STEP, "a receive read {}", labels.reads);
    for _ in 0..many() / SCAN_NUMBERS as usize + 1 {
        labels.view.reads.set(0);
        labels.info("labels");
        assert!(labels.view.reads.get() < STEP, "a query read {}", labels.view.reads.get());
        let reads = labels.waits(1);
        assert!(reads < STEP, "a tick read {reads}");
    }
    assert_eq!(labels.info("labels").stats.oldest_ready_at, Some(Timestamp(MORNING + 5)));
    labels.is_whole();
}

/// Cancels leave holes in the lane of one key, which are walked once.
#[test]
fn holes_in_the_lane_of_a_key_are_walked_once() {
    let mut labels = Labels::new(by_seller());
    labels.sends((0..1_010).map(|number| Enqueue { dedup_id: number.to_string(), ..sold_by("a") }));
    let target = |number: u32| Target { id: None, queue: Some(queue("labels")), dedup_id: number.to_string() };
    labels.does(Command::Commit(Commit { cancel: (1..=1_000).map(target).collect(), ..Commit::default() }));
    for _ in 0..10 {
        assert_eq!(labels.leases(1).len(), 1);
    }
    assert_eq!(labels.view.walked_more_than(1), None);
}

#[test]
fn receives_remove_the_turns_of_keys_that_a_lower_default_holds() {
    const KEYS: usize = 10 * RECEIVE_TURNS + 50;
    let mut labels = Labels::new(by_seller());
    labels.sends((0..2).flat_map(|_| 0..KEYS).map(sold_by));
    assert_eq!(labels.leases_all(KEYS).len(), KEYS);
    labels.sends([sold_by("late")]);
    labels.does(update("labels", QueueSettings { key_max_leased: Some(1), ..QueueSettings::default() }));
    assert!(labels.reads < 20, "an update read {}", labels.reads);
    for receives in 1..=10 {
        assert_eq!(labels.leases(10), []);
        assert!(labels.is_woken() && labels.reads < 3 * RECEIVE_TURNS, "a receive read {}", labels.reads);
        assert_eq!(labels.offered() as usize, KEYS + 1 - receives * RECEIVE_TURNS);
    }
    assert_eq!(labels.leases(10).iter().map(seller).collect::<String>(), "late");
    assert_eq!(labels.offered(), 0);
    labels.is_whole();
}

#[test]
fn keys_of_one_message_keep_their_credit_and_are_then_forgotten() {
    let mut labels = Labels::new(QueueSettings { key_rate_milli: Some(1_000), ..by_seller() });
    let records = labels.view.alive.len();
    labels.sends((0..many()).map(sold_by));
    while labels.offered() > 0 {
        labels.receives(1_000, true);
    }
    labels.waits(999);
    labels.sends([sold_by(0), sold_by(many() - 1)]);
    assert_eq!(labels.offered(), 0);
    labels.waits(1);
    assert_eq!(labels.receives(10, true).taken.len(), 2);
    labels.waits(1_000);
    assert_eq!(labels.view.alive.len(), records);
}

#[test]
fn a_purge_and_a_delete_visit_no_key_and_leave_none_behind() {
    let mut labels = Labels::new(by_seller());
    let records = labels.view.alive.len();
    labels.sends((0..3_000).map(|number| sold_by(number / 2)));
    labels.does(Command::PurgeQueue(PurgeQueue { queue: Some(queue("labels")) }));
    assert!(labels.reads < 20, "a purge read {}", labels.reads);
    // A key comes back before the sweep has reached it.
    labels.sends([sold_by(1_499)]);
    assert_eq!(labels.receives(10, true).taken.len(), 1);
    labels.waits(0);
    assert_eq!(labels.view.alive.len(), records);

    labels.sends((0..1_500).map(sold_by));
    labels.does(rule("labels", "1", paused(true)));
    labels.leases(10);
    labels.does(Command::DeleteQueue(DeleteQueue { queue: Some(queue("labels")) }));
    assert!(labels.reads < 20, "a delete read {}", labels.reads);
    labels.does(Command::CreateQueue(CreateQueue { queue: Some(queue("labels")), settings: Some(by_seller()) }));
    labels.waits(0);
    assert_eq!(labels.view.alive.len(), records);
}
