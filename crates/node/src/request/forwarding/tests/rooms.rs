//! Receives whose clients have no room for the reply.

use ticketrail_core::command::{
    Command, Commit, PutSaga, SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, StartSaga,
};
use ticketrail_core::limits::SMALL_ANSWER_BYTES;
use tokio::task::{JoinHandle, JoinSet};

use super::*;
use crate::call::room::TestRoom;
use crate::call::{Deliveries, ReceiveCall, ReceiveError};

type Receiving = JoinHandle<Result<Deliveries, ReceiveError>>;

fn start(handle: &Handle, room: &Arc<TestRoom>, call: ReceiveCall) -> Receiving {
    let (handle, room) = (handle.clone(), room.clone());
    tokio::spawn(async move { handle.receive_into(Some(room), call).await })
}

fn take(handle: &Handle, room: &Arc<TestRoom>, wait_ms: u64) -> Receiving {
    let mut call = receive("orders", wait_ms);
    call.receive.auto_ack = true;
    start(handle, room, call)
}

async fn assert_no_room(receiving: Receiving) {
    let refused = receiving.await.expect("no panic").expect_err("a refusal");
    assert!(refused.lacks_room && matches!(refused.error, CallError::Overloaded { .. }), "{refused:?}");
}

/// The receive count and the failures of each message.
async fn counts(receiving: Receiving) -> Vec<(u32, u32)> {
    let got = receiving.await.expect("no panic").expect("a delivery");
    got.deliveries.iter().map(|one| (one.receive_count, one.failures)).collect()
}

async fn send_large(leader: &Leader) {
    call(&leader.handle, enqueue("orders", &"x".repeat(100_000))).await.expect("an enqueue");
}

/// Starts a receive of a large message, whose room has shrunk by the time that the body is read.
async fn start_in_burst(leader: &Leader, id: Option<RequestId>) -> (Receiving, Arc<TestRoom>) {
    let (handle, room) = (leader.handle.clone(), TestRoom::with(usize::MAX));
    let (its_room, call) = (room.clone(), ReceiveCall { wait: Duration::from_secs(10), ..lease(id) });
    let mut receiving = Box::pin(async move { handle.receive_into(Some(its_room), call).await });
    assert!(timeout(Duration::from_millis(100), &mut receiving).await.is_err());
    send_large(leader).await;
    until("a lease", || leased(leader) == enqueued(leader)).await;
    *room.0.lock() = SMALL_ANSWER_BYTES;
    (tokio::spawn(receiving), room)
}

async fn send_small(leader: &Leader) {
    call(&leader.handle, enqueue("orders", "small")).await.expect("an enqueue");
}

/// Its leases outlast a test.
fn lease(id: Option<RequestId>) -> ReceiveCall {
    let mut call = ReceiveCall { id, ..receive("orders", 0) };
    call.receive.lease_ms = 600_000;
    call
}

async fn ready(leader: &Leader) -> u64 {
    leader.info("orders").await.expect("a queue").stats.ready
}

#[tokio::test(start_paused = true)]
async fn a_receive_without_a_wait_still_waits_for_a_client_that_reads() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        send_large(&leader).await;
        let room = TestRoom::with(0);
        assert_no_room(take(handle, &room, 0)).await;
        let taking = take(handle, &room, 0);
        pass_async(Duration::from_secs(4)).await;
        assert_eq!(ready(&leader).await, 1);
        *room.0.lock() = usize::MAX;
        assert_eq!(bodies(&taking.await.expect("no panic").expect("a delivery")), [[b'x'; 100_000]]);
        assert_eq!(*room.0.lock(), 0, "expected the reply to count");
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_pauses_the_receives_of_a_client_without_room_and_no_others() {
    let (_net, leader, follower) = pair(simulated()).await;
    let (full, other) = (TestRoom::with(usize::MAX), TestRoom::with(usize::MAX));
    let mut taking: JoinSet<_> = (0..4).map(|_| take(&follower.handle, &full, 60_000)).collect();
    until("waiting receives", || leader.handle.status().waiting_receives == 4).await;
    // The first fills the room, and the second leads to a check.
    for _ in 0..2 {
        call(&leader.handle, enqueue("orders", &"x".repeat(600_000))).await.expect("an enqueue");
        taking.join_next().await;
    }
    // Far less than the time between two regular checks.
    pass_async(Duration::from_millis(10)).await;
    for body in ["one", "two", "three"] {
        call(&leader.handle, enqueue("orders", body)).await.expect("an enqueue");
    }
    let got = take(&follower.handle, &other, 1_000).await.expect("no panic").expect("a delivery");
    assert_eq!(bodies(&got), [b"one"]);
    pass_async(Duration::from_secs(1)).await;
    assert_eq!(ready(&leader).await, 2);
    *full.0.lock() = usize::MAX;
    for got in taking.join_all().await {
        assert_eq!(got.expect("no panic").expect("a delivery").deliveries.len(), 1);
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn with_room_for_a_small_reply_a_receive_leaves_large_messages_alone() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        let room = TestRoom::with(SMALL_ANSWER_BYTES);
        send_large(&leader).await;
        assert_no_room(start(handle, &room, lease(None))).await;
        let leasing = start(handle, &room, lease(None));
        pass_async(Duration::from_secs(2)).await;
        assert_eq!((leasing.is_finished(), ready(&leader).await), (false, 1));
        *room.0.lock() = usize::MAX;
        assert_eq!(counts(leasing).await, [(1, 0)]);
        assert_eq!(*room.0.lock(), 0, "expected the reply to count");
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_large_message_among_small_ones_is_left_to_others_and_the_receive_goes_on() {
    let (_net, leader, follower) = pair(simulated()).await;
    for (handle, auto_ack) in [&leader.handle, &follower.handle].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        send_small(&leader).await;
        send_large(&leader).await;
        send_small(&leader).await;
        let mut call = lease(None);
        call.receive.auto_ack = auto_ack;
        // Both see the first message.
        let both = [(); 2].map(|()| start(handle, &TestRoom::with(SMALL_ANSWER_BYTES), call.clone()));
        pass_async(Duration::from_secs(3)).await;
        assert_eq!(ready(&leader).await, 2);
        assert_eq!(counts(start(handle, &TestRoom::with(usize::MAX), lease(None))).await, [(1, 0)]);
        for receiving in both {
            assert_eq!(bodies(&receiving.await.expect("no panic").expect("a delivery")), [b"small"]);
        }
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_small_message_before_large_ones_is_delivered() {
    let (_net, leader, follower) = pair(simulated()).await;
    send_small(&leader).await;
    for _ in 0..3 {
        send_large(&leader).await;
    }
    assert_eq!(counts(start(&follower.handle, &TestRoom::with(SMALL_ANSWER_BYTES), lease(None))).await, [(1, 0)]);
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_lease_waits_for_room_for_its_body_and_is_released_without_any() {
    let (_net, leader, follower) = pair(simulated()).await;
    for (seconds, released) in [(2, 0), (8, 1)] {
        let (leasing, room) = start_in_burst(&leader, None).await;
        pass_async(Duration::from_secs(seconds)).await;
        assert_eq!((leasing.is_finished(), ready(&leader).await), (false, u64::from(released)));
        *room.0.lock() = usize::MAX;
        assert_eq!(counts(leasing).await, [(1 + released, 0)]);
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_waits_for_room_leaves_its_leases_to_its_repeat() {
    let (_net, leader, follower) = pair(simulated()).await;
    for disconnects in [false, true] {
        let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
        let (first, _room) = start_in_burst(&leader, id).await;
        pass_async(Duration::from_secs(1)).await;
        let repeat = ReceiveCall { repeat: true, ..lease(id) };
        assert_eq!(counts(start(&follower.handle, &TestRoom::with(usize::MAX), repeat)).await, [(1, 0)]);
        if disconnects {
            first.abort();
        }
        pass_async(Duration::from_secs(20)).await;
        assert_eq!(ready(&leader).await, 0, "expected the repeat to keep its lease");
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_receive_takes_as_many_messages_as_fit_and_its_repeat_gets_the_same() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        for _ in 0..3 {
            call(&leader.handle, enqueue("orders", &"x".repeat(30_000))).await.expect("an enqueue");
        }
        let mut many = lease(Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() }));
        many.receive.max = 10;
        for (room, repeat) in [(SMALL_ANSWER_BYTES, false), (usize::MAX, true)] {
            let leasing = start(handle, &TestRoom::with(room), ReceiveCall { repeat, ..many.clone() });
            assert_eq!(counts(leasing).await, [(1, 0); 2]);
        }
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_receive_with_an_id_is_refused_only_after_its_release() {
    let (_net, leader, follower) = pair(simulated()).await;
    let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
    assert_no_room(start_in_burst(&leader, id).await.0).await;
    assert_eq!(leased(&leader), 0);
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_step_that_does_not_fit_is_not_delivered() {
    for is_forwarded in [false, true] {
        let (_net, leader, follower) = pair(simulated()).await;
        let (handle, namespace) =
            (if is_forwarded { &follower.handle } else { &leader.handle }, queue("orders").namespace);
        let steps = vec![SagaStep { name: "pay".into(), queue: "orders".into(), pivot: true, ..SagaStep::default() }];
        let definition =
            Some(SagaDefinition { name: "order".into(), deadline_ms: 600_000, steps, ..SagaDefinition::default() });
        call(handle, Command::PutSaga(PutSaga { namespace: namespace.clone(), definition }))
            .await
            .expect("a definition");
        let saga = [1, 100_000].map(|bytes| SagaChange {
            saga: Some(SagaKey {
                namespace: namespace.clone(),
                definition: "order".into(),
                id: bytes.to_string(),
                ..SagaKey::default()
            }),
            verb: Some(SagaVerb::Start(StartSaga { input: vec![b'1'; bytes].into(), ..StartSaga::default() })),
        });
        call(handle, Command::Commit(Commit { saga: saga.into(), atomic: true, ..Commit::default() }))
            .await
            .expect("two sagas");
        // Both see the first step.
        let both = [(); 2].map(|()| start(handle, &TestRoom::with(SMALL_ANSWER_BYTES), lease(None)));
        let ended = futures::future::try_join_all(both).await.expect("no panic");
        let got: Vec<_> = ended.into_iter().flatten().flat_map(|it| it.deliveries).map(|it| it.receive_count).collect();
        assert_eq!(got, [1]);
        follower.stop().await;
        leader.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_whose_replies_were_all_cut_off_or_too_large_expires_without_a_failure() {
    let (_net, leader, follower) = pair(simulated()).await;
    for (handle, last_arrives) in
        [&leader.handle, &follower.handle].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        send_large(&leader).await;
        let mut call = lease(Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() }));
        call.receive.lease_ms = 30_000;
        for _ in 0..2 {
            let got = handle.receive(call.clone()).await.expect("a delivery");
            handle.keep_for_repeat([got.deliveries[0].token.clone()]);
            call.repeat = true;
        }
        assert!(start(handle, &TestRoom::with(SMALL_ANSWER_BYTES), call.clone()).await.expect("no panic").is_err());
        if last_arrives {
            assert_eq!(counts(start(handle, &TestRoom::with(usize::MAX), call)).await, [(1, 0)]);
        }
        pass_async(Duration::from_secs(30)).await;
        assert_eq!(counts(take(handle, &TestRoom::with(usize::MAX), 0)).await, [(2, last_arrives.into())]);
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_receive_that_is_refused_for_a_large_message_can_be_retried_with_its_id() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        send_large(&leader).await;
        let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
        for repeat in [false, true] {
            let refused = start(handle, &TestRoom::with(SMALL_ANSWER_BYTES), ReceiveCall { repeat, ..lease(id) });
            assert!(refused.await.expect("no panic").is_err_and(|refused| refused.lacks_room || repeat));
        }
        assert_eq!(counts(start(handle, &TestRoom::with(usize::MAX), lease(id))).await, [(1, 0)]);
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_releases_a_late_grant_unless_its_client_has_got_it_elsewhere() {
    for is_repeated in [true, false] {
        let (net, leader, follower) = pair(simulated()).await;
        let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
        send_small(&leader).await;
        net.hold_answers(&address(1), true);
        let mut call = lease(id);
        call.receive.lease_ms = 60_000;
        let first = start(&follower.handle, &TestRoom::with(usize::MAX), call.clone());
        until("a lease", || leased(&leader) == enqueued(&leader)).await;
        first.abort();
        if is_repeated {
            let repeat = ReceiveCall { repeat: true, ..call };
            assert_eq!(counts(start(&leader.handle, &TestRoom::with(usize::MAX), repeat)).await, [(1, 0)]);
        }
        net.hold_answers(&address(1), false);
        pass_async(Duration::from_secs(2)).await;
        let again = counts(start(&leader.handle, &TestRoom::with(usize::MAX), lease(None))).await;
        assert_eq!(again, if is_repeated { vec![] } else { vec![(2, 0)] });
        follower.stop().await;
        leader.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_without_room_keeps_the_leases_of_the_first_attempt() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        send_large(&leader).await;
        let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
        assert_eq!(counts(start(handle, &TestRoom::with(usize::MAX), lease(id))).await, [(1, 0)]);
        let (room, repeat) = (TestRoom::with(SMALL_ANSWER_BYTES), ReceiveCall { repeat: true, ..lease(id) });
        assert_eq!(start(handle, &room, repeat.clone()).await.expect("no panic"), Err(CallError::Unknown.into()));
        let third = start(handle, &room, repeat);
        pass_async(Duration::from_secs(2)).await;
        *room.0.lock() = usize::MAX;
        assert_eq!(counts(third).await, [(1, 0)]);
    }
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_receive_without_room_finds_and_releases_its_leases_after_a_crash_of_the_leader() {
    let (net, leader, follower) = pair(simulated()).await;
    assert_eq!(counts(start(&follower.handle, &TestRoom::with(usize::MAX), lease(None))).await, []);
    send_large(&leader).await;
    net.hold_answers(&address(1), true);
    let room = TestRoom::with(usize::MAX);
    let leasing = start(&follower.handle, &room, lease(None));
    until("a lease", || leased(&leader) == 1).await;
    *room.0.lock() = 0;
    let (log, state) = leader.crash(&net).await;
    let leader = Leader::start_on(&net, simulated(), log, state).await;
    follower.follows(Some(1), leader.handle.status().term);
    pass_async(Duration::from_secs(2)).await;
    assert_eq!((leasing.is_finished(), ready(&leader).await), (false, 1));
    *room.0.lock() = usize::MAX;
    assert_eq!(counts(leasing).await, [(2, 0)]);
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_the_receives_that_wait_for_room() {
    let (_net, leader, follower) = pair(simulated()).await;
    let (with_lease, room) = start_in_burst(&leader, None).await;
    send_large(&leader).await;
    let waiting = [with_lease, start(&leader.handle, &room, lease(None))];
    pass_async(Duration::from_millis(500)).await;
    leader.handle.first().close_receives();
    for receiving in waiting {
        assert_eq!(receiving.await.expect("no panic"), Err(CallError::Unavailable(Unavailable::Draining).into()));
    }
    assert_eq!(leased(&leader), 0);
    follower.stop().await;
    leader.stop().await;
}
