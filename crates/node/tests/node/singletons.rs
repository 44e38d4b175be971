//! Singletons: callers that wait for one, and holders that come too late.

use std::future::{Future as _, poll_fn};
use std::task::Poll;
use std::time::Duration;

use ticketrail_core::command::{
    Ack, AcquireSingleton, Fence, QueueSettings, ReleaseSingleton, RenewSingleton, SingletonRef, UpdateQueue, Verdict,
};
use ticketrail_core::reply::{Answered, SingletonLease, SingletonLost};
use ticketrail_core::{Command, Rejection, RequestId};
use ticketrail_node::Handle;
use ticketrail_node::call::{AcquireCall, CallError, ReceiveCall};
use ticketrail_poll::pass_async;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::rig::{Rig, SOON, call, enqueue, info, queue, receive, settle};

const MINUTE: Duration = Duration::from_secs(60);

fn relay() -> SingletonRef {
    SingletonRef { namespace: "default".into(), name: "relay".into() }
}

fn acquire(ttl: Duration, wait: Duration) -> AcquireCall {
    let ttl_ms = u64::try_from(ttl.as_millis()).expect("a lease");
    let acquire = AcquireSingleton { singleton: Some(relay()), holder: "tester".into(), ttl_ms };
    AcquireCall { acquire, id: None, repeat: false, wait, timeout: SOON }
}

async fn acquired(handle: &Handle, ttl: Duration, wait: Duration) -> Result<SingletonLease, CallError> {
    match handle.acquire(acquire(ttl, wait)).await?.done.reply.answered {
        Some(Answered::SingletonLeased(lease)) => Ok(lease),
        other => panic!("expected a lease, but got {other:?}"),
    }
}

fn release(epoch: u64) -> Command {
    Command::ReleaseSingleton(ReleaseSingleton { singleton: Some(relay()), epoch, ..ReleaseSingleton::default() })
}

fn fences(epoch: u64) -> Vec<Fence> {
    vec![Fence { singleton: relay(), epoch, note: None }]
}

/// The command under the fence of this epoch.
fn fenced(epoch: u64, command: Command) -> Command {
    let Command::Commit(mut commit) = command else { panic!("expected a commit, but got {command:?}") };
    commit.fences = fences(epoch);
    Command::Commit(commit)
}

/// A receive under the fence of this epoch.
fn fenced_receive(epoch: u64, wait: Duration) -> ReceiveCall {
    let mut call = receive("orders", 1, 0);
    (call.receive.fences, call.wait) = (fences(epoch), wait);
    call
}

#[track_caller]
fn is_lost<T: std::fmt::Debug>(result: Result<T, CallError>, epoch: u64, current: u64) {
    let lost = SingletonLost { singleton: relay(), epoch, current };
    match result {
        Err(CallError::Rejected(Rejection::SingletonLost(told))) => assert_eq!(told, lost),
        other => panic!("expected {lost:?}, but got {other:?}"),
    }
}

#[tokio::test]
async fn a_holder_that_comes_back_after_its_lease_changes_nothing() {
    let mut cluster = Cluster::of(3).await;
    cluster.start_all().await;
    let leader = cluster.leader().await;
    let handle = |cluster: &Cluster, at: usize| cluster.running[&at].node.handle();
    let follower = (leader + 1) % 3;
    let ann = handle(&cluster, follower);
    let first = acquired(&ann, Duration::from_secs(1), Duration::ZERO).await.expect("a lease").epoch;
    call(&ann, fenced(first, enqueue("orders", &["a", "b"], 0))).await.expect("two messages");
    let held = ann.receive(fenced_receive(first, Duration::ZERO)).await.expect("a message").deliveries.remove(0);

    // Ann stops. Her lease ends, and another node's caller has waited for that.
    let second = acquired(&handle(&cluster, leader), MINUTE, SOON).await.expect("a lease").epoch;
    assert!(second > first);
    // Ann goes on: first while all is as it was, then after the leader has died.
    for dies in [false, true] {
        if dies {
            cluster.kill(leader);
            cluster.leader().await;
        }
        for at in cluster.running.keys() {
            let ann = handle(&cluster, *at);
            is_lost(call(&ann, fenced(first, enqueue("orders", &["c"], 0))).await, first, second);
            let ack = settle(&held, Verdict::Ack(Ack::default()));
            is_lost(call(&ann, fenced(first, ack)).await, first, second);
            is_lost(ann.receive(fenced_receive(first, MINUTE)).await, first, second);
            let renew = RenewSingleton { singleton: Some(relay()), epoch: first, ttl_ms: 0, note: None };
            is_lost(call(&ann, Command::RenewSingleton(renew)).await, first, second);
            is_lost(call(&ann, release(first)).await, first, second);
        }
    }
    let ann = handle(&cluster, follower);
    let orders = info(&ann, "orders").await.expect("the queue");
    assert_eq!((orders.stats.enqueued, orders.stats.received, orders.stats.acked), (2, 1, 0));
    // The lease of the next holder has outlived the leader.
    call(&ann, fenced(second, settle(&held, Verdict::Ack(Ack::default())))).await.expect("an ack");
}

#[tokio::test(start_paused = true)]
async fn a_caller_gets_the_singleton_when_it_is_released_or_its_lease_ends() {
    let rig = Rig::simulated().await;
    let begun = Instant::now();
    let first = acquired(&rig.handle, MINUTE, Duration::ZERO).await.expect("a lease").epoch;
    let refused = acquired(&rig.handle, MINUTE, Duration::from_secs(5)).await;
    let Err(CallError::Rejected(Rejection::SingletonHeld(held))) = refused else { panic!("got {refused:?}") };
    assert_eq!((held.holder.as_str(), held.epoch), ("tester", first));
    assert_eq!(begun.elapsed().as_secs(), 5);

    let handle = rig.handle.clone();
    let next = tokio::spawn(async move { acquired(&handle, Duration::from_secs(20), MINUTE).await });
    pass_async(Duration::from_secs(5)).await;
    assert!(!next.is_finished());
    rig.call(release(first)).await.expect("released");
    let second = next.await.expect("no panic").expect("a lease").epoch;
    assert_eq!((second, begun.elapsed().as_secs()), (first + 1, 10));

    // This lease is not renewed.
    acquired(&rig.handle, MINUTE, MINUTE).await.expect("a lease");
    assert_eq!(begun.elapsed().as_secs(), 30);

    // This one is shortened while a caller waits.
    let handle = rig.handle.clone();
    let next = tokio::spawn(async move { acquired(&handle, MINUTE, MINUTE).await });
    pass_async(Duration::from_secs(5)).await;
    let renew = RenewSingleton { singleton: Some(relay()), epoch: second + 1, ttl_ms: 1_000, note: None };
    rig.call(Command::RenewSingleton(renew)).await.expect("renewed");
    next.await.expect("no panic").expect("a lease");
    assert_eq!(begun.elapsed().as_secs(), 36);
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_hangs_up_in_any_moment_is_no_holder() {
    let rig = Rig::simulated().await;
    let (mut callers, mut last_epoch) = (0, 0);
    // Each caller hangs up a little later than the one before: when it has waited so many times, and others have had so many
    // turns after that. At last one gets its answer.
    'answered: for waits in 1.. {
        for turns in 0..32 {
            let mut acquiring = Box::pin(rig.handle.acquire(acquire(MINUTE, Duration::ZERO)));
            let mut left = waits;
            let is_answered = poll_fn(|context| {
                left -= 1;
                match acquiring.as_mut().poll(context) {
                    Poll::Ready(_) => Poll::Ready(true),
                    Poll::Pending if left == 0 => Poll::Ready(false),
                    Poll::Pending => Poll::Pending,
                }
            });
            if is_answered.await {
                break 'answered;
            }
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            drop(acquiring);
            callers += 1;
            let begun = Instant::now();
            let next = acquired(&rig.handle, MINUTE, MINUTE).await.expect("a lease");
            assert!(begun.elapsed() < Duration::from_secs(1), "caller {callers} has it until its lease ends");
            last_epoch = next.epoch;
            rig.call(release(next.epoch)).await.expect("released");
        }
    }
    assert!(last_epoch > callers, "no caller had the singleton when it hung up");
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_singleton_writes_nothing_to_the_log() {
    let rig = Rig::simulated().await;
    let first = acquired(&rig.handle, 10 * MINUTE, Duration::ZERO).await.expect("a lease").epoch;
    let entries = || rig.handle.status().last_log_index.expect("a log");
    let before = entries();
    pass_async(MINUTE).await;
    let idle = entries() - before;
    let waiting: Vec<_> = (0..100)
        .map(|_| {
            let handle = rig.handle.clone();
            tokio::spawn(async move { acquired(&handle, MINUTE, MINUTE).await })
        })
        .collect();
    let before = entries();
    pass_async(MINUTE + Duration::from_secs(1)).await;
    for refused in waiting {
        let refused = refused.await.expect("no panic");
        assert!(matches!(refused, Err(CallError::Rejected(Rejection::SingletonHeld(_)))), "{refused:?}");
    }
    assert!(entries() - before <= idle + 1, "{} entries, but {idle} without callers", entries() - before);
    rig.call(release(first)).await.expect("released");
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn callers_get_the_singleton_in_their_order_and_a_release_costs_one_proposal() {
    const CALLERS: u64 = 500;
    let rig = Rig::simulated().await;
    let mut epoch = acquired(&rig.handle, MINUTE, Duration::ZERO).await.expect("a lease").epoch;
    let mut waiting = Vec::new();
    for _ in 0..CALLERS {
        let handle = rig.handle.clone();
        waiting.push(tokio::spawn(async move { acquired(&handle, MINUTE, MINUTE).await }));
        pass_async(Duration::from_millis(10)).await;
    }
    // The first caller and one in the middle hang up.
    [0, 200].into_iter().for_each(|caller| waiting.remove(caller).abort());
    let before = rig.handle.status().log_held_bytes;
    for caller in waiting {
        rig.call(release(epoch)).await.expect("released");
        epoch += 1;
        assert_eq!(caller.await.expect("no panic").expect("a lease").epoch, epoch);
    }
    let each = (rig.handle.status().log_held_bytes - before) / CALLERS;
    assert!(each < 500, "a release and an acquire have added {each} bytes to the log");
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_repeat_leaves_the_line_when_its_first_attempt_gets_the_singleton() {
    let rig = Rig::simulated().await;
    let first = acquired(&rig.handle, MINUTE, Duration::ZERO).await.expect("a lease").epoch;
    let id = Some(RequestId { token_low: 1, ..RequestId::default() });
    let mut waiting = Vec::new();
    for (id, repeat) in [(id, false), (None, false), (id, true)] {
        let (handle, call) = (rig.handle.clone(), AcquireCall { id, repeat, ..acquire(MINUTE, MINUTE) });
        waiting.push(tokio::spawn(async move { handle.acquire(call).await }));
        pass_async(Duration::from_secs(1)).await;
    }
    rig.call(release(first)).await.expect("released");
    let begun = Instant::now();
    let repeat = waiting.remove(2).await.expect("no panic").expect("a lease").done.reply.answered;
    assert!(matches!(&repeat, Some(Answered::SingletonLeased(lease)) if lease.epoch == first + 1), "{repeat:?}");
    assert_eq!(begun.elapsed().as_secs(), 0);
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_fence_comes_before_a_full_queue_and_before_waiting() {
    let rig = Rig::simulated().await;
    rig.create("orders", QueueSettings { max_depth: Some(1), ..QueueSettings::default() }).await;
    let epoch = acquired(&rig.handle, Duration::from_secs(10), Duration::ZERO).await.expect("a lease").epoch;
    rig.call(fenced(epoch, enqueue("orders", &["a"], 0))).await.expect("a message");
    let full = rig.call(fenced(epoch, enqueue("orders", &["b"], 0))).await;
    assert!(matches!(full, Err(CallError::Rejected(Rejection::Full(_)))), "{full:?}");
    assert_eq!(rig.receive("orders", 0).await.len(), 1);

    // The fence holds when this begins to wait, and no more when a message comes.
    let handle = rig.handle.clone();
    let waiting = tokio::spawn(async move { handle.receive(fenced_receive(epoch, MINUTE)).await });
    pass_async(Duration::from_secs(11)).await;
    let late = rig.call(fenced(epoch, enqueue("orders", &["b"], 0))).await;
    is_lost(late, epoch, epoch);
    let begun = Instant::now();
    is_lost(rig.receive_call(fenced_receive(epoch, MINUTE)).await, epoch, epoch);
    assert_eq!(begun.elapsed().as_secs(), 0);
    let update = UpdateQueue {
        queue: Some(queue("orders")),
        settings: Some(QueueSettings { max_depth: Some(9), ..QueueSettings::default() }),
    };
    rig.call(Command::UpdateQueue(update)).await.expect("room");
    rig.enqueue("orders", "c").await;
    is_lost(waiting.await.expect("no panic"), epoch, epoch);
    assert_eq!(rig.receive("orders", 0).await.len(), 1);
    rig.stop().await;
}
