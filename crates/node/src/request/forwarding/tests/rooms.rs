//! Receives whose clients have no room for the reply.

use tokio::task::{JoinHandle, JoinSet};

use super::*;
use crate::call::room::TestRoom;
use crate::call::{Deliveries, ReceiveCall};

fn take(handle: &Handle, room: &Arc<TestRoom>, wait_ms: u64) -> JoinHandle<Result<Deliveries, CallError>> {
    let mut call: ReceiveCall = receive("orders", wait_ms);
    call.receive.auto_ack = true;
    let handle = handle.clone().replying_into(room.clone());
    tokio::spawn(async move { handle.receive(call).await })
}

async fn ready(leader: &Leader) -> u64 {
    leader.info("orders").await.expect("a queue").stats.ready
}

#[tokio::test(start_paused = true)]
async fn a_receive_without_a_wait_still_waits_for_a_client_that_reads() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        call(handle, enqueue("orders", "one")).await.expect("an enqueue");
        let room = TestRoom::with(0);
        let refused = take(handle, &room, 0).await.expect("no panic");
        assert!(matches!(refused, Err(CallError::Overloaded { .. })), "{refused:?}");
        let taking = take(handle, &room, 0);
        pass_async(Duration::from_secs(4)).await;
        assert_eq!(ready(&leader).await, 1);
        *room.0.lock() = usize::MAX;
        assert_eq!(bodies(&taking.await.expect("no panic").expect("a delivery")), [b"one"]);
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
async fn a_lease_waits_for_room_for_its_body_and_is_released_without_any() {
    let (_net, leader, follower) = pair(simulated()).await;
    for handle in [&leader.handle, &follower.handle] {
        let room = TestRoom::with(ticketrail_core::limits::SMALL_ANSWER_BYTES);
        let lease = async |body: &str| {
            let handle = handle.clone().replying_into(room.clone());
            call(&leader.handle, enqueue("orders", body)).await.expect("an enqueue");
            JoinSet::from_iter([async move { handle.receive(receive("orders", 20_000)).await }])
        };
        let counts =
            |got: Deliveries| got.deliveries.iter().map(|one| (one.receive_count, one.failures)).collect::<Vec<_>>();
        let large = "x".repeat(100_000);
        assert_eq!(counts(lease("small").await.join_all().await.remove(0).expect("a delivery")), [(1, 0)]);

        let refused = lease(&large).await.join_all().await.remove(0);
        assert!(matches!(refused, Err(CallError::Overloaded { .. })), "{refused:?}");
        assert_eq!(counts(handle.receive(receive("orders", 1_000)).await.expect("a delivery")), [(2, 0)]);

        let mut leasing = lease(&large).await;
        pass_async(Duration::from_secs(2)).await;
        assert!(leasing.try_join_next().is_none());
        *room.0.lock() = usize::MAX;
        assert_eq!(counts(leasing.join_all().await.remove(0).expect("a delivery")), [(1, 0)]);
        assert_eq!(*room.0.lock(), 0, "expected the reply to count");
    }
    follower.stop().await;
    leader.stop().await;
}
