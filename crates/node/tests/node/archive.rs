//! What an archiver reads from a cluster gives the cluster's own state at each position.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use ticketrail_core::command::PurgeQueue;
use ticketrail_core::query::Clock;
use ticketrail_core::{Answer, Command, Entry, GroupId, LogPosition, Query, Request, Timestamp, answer};
use ticketrail_node::call::Freshness;
use ticketrail_node::{Handle, LogRecord, NotApplied, Payload, apply_archived, apply_archived_before, find_purge};
use ticketrail_poll::until_some;
use ticketrail_storage::mem::MemState;
use ticketrail_storage::state::StateStore as _;

use crate::cluster::Cluster;
use crate::rig::{call, enqueue, queue, receive};

type Entries = Vec<(LogRecord, Option<u64>)>;

fn clock_in(answer: Answer) -> Clock {
    let Answer::Clock(clock) = answer else { panic!("expected the clocks, but got {answer:?}") };
    clock
}

fn clock_of(state: &MemState) -> Clock {
    clock_in(state.read(|view| answer(view, &Query::Clock)).expect("the clocks"))
}

/// Reads on until the entry `index` is among `entries`.
async fn read_up_to(handle: &Handle, entries: &mut Entries, index: u64) {
    until_some("the entry in the log", async || {
        let page = handle.read_log(GroupId::FIRST, entries.len() as u64, Freshness::Linearizable).await.ok()?;
        assert_eq!((page.purged, page.previous), (false, entries.last().map(|(record, _)| record.id)));
        entries.extend(page.entries);
        (entries.len() as u64 > index).then_some(())
    })
    .await;
}

/// The log of a cluster that has changed its leader, as several nodes give it. And the live digest at some of its indexes.
async fn history() -> (Entries, BTreeMap<u64, u64>) {
    let mut cluster = Cluster::of(3).await;
    cluster.start_all().await;
    let (mut entries, mut digests) = (Entries::new(), BTreeMap::new());
    for round in 0..30 {
        if round == 15 {
            let leader = cluster.leader().await;
            cluster.stop(leader).await;
            cluster.leader().await;
        }
        let handle = cluster.running.values().nth(round % 2).expect("a node").node.handle();
        call(&handle, enqueue("orders", &["a", "b"], 0)).await.expect("an enqueue");
        handle.receive(receive("orders", 1, 0)).await.expect("a receive");
        let live = clock_in(handle.query(Query::Clock, Freshness::Linearizable).await.expect("the clocks").0);
        digests.insert(live.index, live.digest);
        read_up_to(&handle, &mut entries, live.index).await;
        // Entries of the same millisecond cannot be told apart by a time.
        ticketrail_poll::pass_async(std::time::Duration::from_millis(2)).await;
    }
    (entries, digests)
}

#[tokio::test]
async fn a_replay_until_any_time_has_the_digest_of_the_live_replica_and_a_changed_entry_is_refused() {
    let (mut entries, digests) = history().await;
    assert!(entries.iter().any(|(record, _)| matches!(record.payload, Payload::Membership(_))));
    let stamp = |(record, _): &(LogRecord, Option<u64>)| match &record.payload {
        Payload::Normal(bytes) => {
            Some(ticketrail_core::Entry::from_bytes(bytes.clone()).expect("an entry").proposed_at_ms)
        }
        Payload::Blank | Payload::Membership(_) => None,
    };
    let mut compared = 0;
    for until in entries.iter().filter_map(stamp).map(Timestamp) {
        let state = Arc::new(MemState::new());
        assert_eq!(apply_archived(&state, &entries, Some(until)), Ok(true));
        let (restored, next) = (clock_of(&state), state.applied().last.map_or(0, |last| last.index as usize + 1));
        assert!(restored.cluster < until && stamp(&entries[next]) >= Some(until.0), "it stops just before {until:?}");
        if let Some(digest) = digests.get(&restored.index) {
            assert_eq!(restored.digest, *digest, "at entry {}", restored.index);
            compared += 1;
        }
    }
    assert!(compared >= 20, "{compared} positions");

    let changed = entries.iter().rposition(|entry| stamp(entry).is_some()).expect("an entry");
    let whole = entries[..changed].iter().rposition(|(_, checksum)| checksum.is_some()).map(|at| entries[at].0.id);
    for (payload, is_too_new) in [(Payload::Blank, false), (Payload::Normal(vec![8, 99].into()), true)] {
        entries[changed].0.payload = payload;
        let state = Arc::new(MemState::new());
        let error = apply_archived(&state, &entries, None).expect_err("another state");
        assert_eq!((matches!(error, NotApplied::TooNew(_)), state.applied().last), (is_too_new, whole), "{error}");
    }
}

#[tokio::test]
async fn a_replay_stops_between_a_send_and_a_purge_of_one_entry() {
    let (entries, _) = history().await;
    let (state, live) = (Arc::new(MemState::new()), Arc::new(MemState::new()));
    assert_eq!([&state, &live].map(|state| apply_archived(state, &entries, None)), [Ok(false), Ok(false)]);
    let orders = || match state.read(|view| answer(view, &Query::AllQueues { after: None, limit: 1 })) {
        Ok(Answer::Queues(queues)) => queues[0].stats.depth(),
        other => panic!("expected the queue, but got {other:?}"),
    };
    let (before, at) = (orders(), Timestamp(clock_of(&state).cluster.0 + 1));
    let commands = [enqueue("orders", &["c"], 0), Command::PurgeQueue(PurgeQueue { queue: Some(queue("orders")) })];
    let entry = Entry::new(at, commands.map(Request::anonymous).into());
    let mut id = state.applied().last.expect("an entry");
    id.index += 1;
    let outcome =
        live.read(|view| ticketrail_core::apply(view, LogPosition { term: id.leader.term, index: id.index }, &entry));
    live.commit(&outcome.expect("an outcome").writes, &live.applied()).expect("a commit");
    let checksum = live.read(ticketrail_core::state_checksum).expect("a checksum");
    let batch = [(LogRecord { id, payload: Payload::Normal(entry.to_bytes()) }, Some(checksum))];

    let find = |at| state.read(|view| find_purge(view, &batch, at));
    assert_eq!(find(Timestamp(at.0 - 1)), Ok(ControlFlow::Break(None)));
    assert_eq!(find(at), Ok(ControlFlow::Break(Some((id.index, 1)))));
    assert_eq!(apply_archived_before(&state, &batch, (id.index, 1)), Ok(Some(at)));
    assert_eq!(orders(), before + 1);
}
