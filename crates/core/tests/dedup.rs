//! What a dedup id costs in the newest format, and that the savings forget no id.

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, Command, Commit, Content, Enqueue, PurgeQueue, Receive, Settle, Tick, UseFormat, Verdict,
};
use ticketrail_core::invariants::check_all;
use ticketrail_core::reply::{Answered, First};
use ticketrail_core::{Answer, Query, limits};

use crate::fair::{Machine, queue};

/// Sends the orders 0 to `count` in one entry.
fn with_orders(count: u32) -> Machine {
    let mut machine = Machine::fair();
    let order =
        |number| Enqueue { message: Some(Content::default()), dedup_id: format!("o-{number}"), ..Enqueue::default() };
    let enqueue = (0..count).map(order).collect();
    machine.commits(Commit { queues: vec![queue("orders")], enqueue, auto_create: true, ..Commit::default() });
    machine
}

fn ack(machine: &mut Machine, max: u32) {
    let receive = Receive { queues: vec![queue("orders")], max, ..Receive::default() };
    let Answered::Received(received) = machine.does(Command::Receive(receive)) else { panic!("expected leases") };
    let Answer::Deliveries(delivered) = machine.ask(Query::Deliver(received)) else { panic!("expected deliveries") };
    let ack = |token| Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None };
    machine.commits(Commit { settle: delivered.into_iter().map(|it| ack(it.token)).collect(), ..Commit::default() });
}

/// The records whose keys begin with `tag`.
fn records(machine: &Machine, tag: u8) -> Vec<(Bytes, Bytes)> {
    machine.view.range(&[tag], &[tag + 1]).map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn first(machine: &Machine, dedup_id: &str) -> Option<First> {
    let answer = machine.ask(Query::FirstMessage { queue: queue("orders"), dedup_id: dedup_id.into() });
    let Answer::FirstMessage(first) = answer else { panic!("expected a message") };
    first.map(|first| first.state)
}

#[test]
fn ids_share_their_timers_and_acks_leave_their_records_alone() {
    let mut machine = with_orders(79);
    let ids = records(&machine, b'd');
    assert_eq!((ids.len(), records(&machine, b't').len()), (79, 10));
    ack(&mut machine, 78);
    assert_eq!(records(&machine, b'd'), ids);
    assert!(matches!(["o-77", "o-78"].map(|id| first(&machine, id)), [Some(First::Acked(_)), Some(First::Ready(_))]));
    machine.pass(limits::DEDUP_WINDOW_DEFAULT_MS);
    machine.does(Command::Tick(Tick {}));
    assert_eq!((records(&machine, b'd').len(), records(&machine, b't').len()), (1, 0), "one order is unfinished");
    ack(&mut machine, 1);
    assert_eq!((records(&machine, b'd').len(), check_all(&machine.view)), (0, Ok(())));
}

#[test]
fn a_purge_frees_the_ids_of_waiting_messages_and_none_of_an_acked_one() {
    let mut machine = with_orders(3);
    ack(&mut machine, 1);
    machine.does(Command::PurgeQueue(PurgeQueue { queue: Some(queue("orders")) }));
    for when in ["before the sweep", "after it"] {
        let known = ["o-0", "o-1", "o-2"].map(|id| first(&machine, id));
        assert!(matches!(known, [Some(First::Acked(_)), None, None]), "{when}: {known:?}");
        machine.does(Command::Tick(Tick {}));
        assert_eq!(check_all(&machine.view), Ok(()));
    }
    assert_eq!(records(&machine, b'd').len(), 1);
}

#[test]
fn shared_timers_refuse_no_batch_that_fits_with_single_ones() {
    let fits = |format, body_bytes| {
        let mut machine = Machine::new();
        machine.does(Command::UseFormat(UseFormat { format }));
        let order = |number| Enqueue {
            message: Some(Content { body: vec![7; body_bytes].into(), ..Content::default() }),
            dedup_id: format!("{number:0256}"),
            group: format!("{number:0256}"),
            delay_ms: 1_000,
            reserve_position: true,
            ..Enqueue::default()
        };
        let enqueue = (0..1_000).map(order).collect();
        let commit =
            Commit { queues: vec![queue("orders")], enqueue, auto_create: true, atomic: true, ..Commit::default() };
        machine.propose(Command::Commit(commit)).is_ok()
    };
    let sizes: Vec<usize> = (2_000..4_190).collect();
    let largest = sizes[sizes.partition_point(|bytes| fits(11, *bytes)) - 1];
    assert!(fits(UseFormat::newest().format, largest), "bodies of {largest} bytes");
}
