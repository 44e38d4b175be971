//! Fences on an operator's change that a follower forwards.

use ticketrail_core::command::{AcquireSingleton, Fence, PurgeQueue, ReleaseSingleton, SingletonRef};
use ticketrail_core::{Command, Rejection};

use super::*;

fn nightly() -> SingletonRef {
    SingletonRef { namespace: "default".into(), name: "nightly".into() }
}

async fn acquire(leader: &Leader) -> u64 {
    let acquire = AcquireSingleton { singleton: Some(nightly()), holder: "ann".into(), ttl_ms: 60_000 };
    match call(&leader.handle, Command::AcquireSingleton(acquire)).await.expect("a lease").reply.answered {
        Some(Answered::SingletonLeased(lease)) => lease.epoch,
        other => panic!("expected a lease, but got {other:?}"),
    }
}

async fn release(leader: &Leader, epoch: u64) {
    let release = ReleaseSingleton { singleton: Some(nightly()), epoch, ..ReleaseSingleton::default() };
    call(&leader.handle, Command::ReleaseSingleton(release)).await.expect("a release");
}

fn purge(epoch: u64, id: Option<RequestId>) -> Call {
    let command = Command::PurgeQueue(PurgeQueue { queue: Some(queue("orders")) });
    let fences = vec![Fence { singleton: nightly(), epoch, note: None }];
    Call { command, id, repeat: false, timeout: SOON, audit: None, fences }
}

async fn ready(leader: &Leader) -> u64 {
    leader.info("orders").await.expect("a queue").stats.ready
}

#[tokio::test(start_paused = true)]
async fn a_lost_fence_refuses_a_new_purge_but_a_repeat_gets_its_outcome() {
    let (_net, leader, follower) = pair_in(12).await;
    let id = Some(RequestId { session: session(&follower).await, seq: 1, ..RequestId::default() });
    let epoch = acquire(&leader).await;
    call(&leader.handle, enqueue("orders", "old")).await.expect("an enqueue");
    follower.handle.call(purge(epoch, id)).await.expect("a purge");
    release(&leader, epoch).await;
    call(&leader.handle, enqueue("orders", "new")).await.expect("an enqueue");

    let again = follower.handle.call(Call { repeat: true, ..purge(epoch, id) }).await.expect("its outcome");
    assert!(again.reply.replayed);
    let late = follower.handle.call(purge(epoch, None)).await;
    assert!(matches!(late, Err(CallError::Rejected(Rejection::SingletonLost(_)))), "{late:?}");
    assert_eq!(ready(&leader).await, 1);
    follower.stop().await;
    leader.stop().await;
}
