//! A queue that is there only while its subscribers listen.
//!
//! Each subscriber holds a singleton whose name begins with that of its queue. The last subscriber of a queue deletes it when it leaves.
//! A server that dies cannot do that for its subscribers. But their singletons run out, and then other subscribers delete the queues.
//! Until then, the events in them expire.
//!
//! A subscriber of stored events with a generated id holds such a singleton, too. It only shows that the subscriber listens: its queue
//! stays.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::command::{AcquireSingleton, ReleaseSingleton, RenewSingleton, SingletonRef};
use ticketrail_core::query::{Query, SingletonInfo};
use ticketrail_core::{Answer, Answered, Command, limits};
use ticketrail_proto::reason;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::batch::Batches;
use super::is_of_subscriber;
use super::subscription::Subscription;
use crate::kubemq::work::{TIMEOUT, Work, shortened};
use crate::status::Refusal;

/// The namespace of the singletons. There they are not in the way of the users'.
const NAMESPACE: &str = "kubemq";
/// For how long a subscriber may be silent, in milliseconds, before its queue may be deleted.
const TTL_MS: u64 = 30_000;
/// How often a subscriber shows that it is there.
const RENEW_EVERY: Duration = Duration::from_millis(TTL_MS / 3);
/// How many silent subscribers are seen to at one time. The next look finds the others.
const SILENT: usize = 100;
/// How many singletons are read first. Most prefixes have few or none, and a page does not end with its prefix.
const FIRST_PAGE: usize = 16;

/// What the subscribers of this server share.
pub(in crate::kubemq) struct Subscribers {
    /// When this server started, in milliseconds.
    started_ms: u64,
    /// How many there were.
    count: AtomicU64,
    /// When one of them last looked for silent subscribers of all channels.
    looked: Mutex<Option<Instant>>,
    pub(in crate::kubemq) batches: Batches,
}

impl Subscribers {
    pub(in crate::kubemq) fn new(started_ms: u64) -> Self {
        Self { started_ms, count: AtomicU64::new(0), looked: Mutex::default(), batches: Batches::default() }
    }

    /// A name that no other subscriber of the cluster ever has.
    pub(super) fn name(&self, node: u64) -> String {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        format!("{node:x}-{:x}-{number:x}", self.started_ms)
    }

    /// Whether it is time to look at all channels again.
    fn is_time(&self, now: Instant) -> bool {
        let mut looked = self.looked.lock();
        let is_time = looked.is_none_or(|looked| looked + Duration::from_millis(TTL_MS) <= now);
        if is_time {
            *looked = Some(now);
        }
        is_time
    }
}

/// A subscriber that listens. Dropping it ends that.
pub(super) struct Presence {
    _over: oneshot::Sender<()>,
}

/// A subscriber, and its singleton.
struct Listener {
    subscribers: Arc<Subscribers>,
    subscription: Subscription,
    singleton: SingletonRef,
    /// The client, for people.
    client: String,
    epoch: u64,
}

/// Subscribes a queue for as long as the result is kept. `name` is from [`Subscribers::name`].
pub(super) async fn listen(
    subscribers: Arc<Subscribers>,
    subscription: Subscription,
    name: &str,
    client: String,
    timeout: Duration,
) -> Result<Presence, Refusal> {
    let name = format!("{}:{name}", subscription.queue.name);
    let singleton = SingletonRef { namespace: NAMESPACE.to_owned(), name };
    let mut listener = Listener { subscribers, subscription, singleton, client: shortened(client), epoch: 0 };
    // The singleton comes before the queue and goes after it, so that no queue is ever without one.
    listener.acquire(timeout).await?;
    if let Err(refusal) = listener.join(timeout).await {
        listener.leave().await;
        return Err(refusal);
    }
    let (presence, over) = oneshot::channel();
    tokio::spawn(listener.stay(over));
    Ok(Presence { _over: presence })
}

impl Listener {
    async fn acquire(&mut self, timeout: Duration) -> Result<(), Refusal> {
        let (singleton, holder) = (Some(self.singleton.clone()), self.client.clone());
        let acquire = Command::AcquireSingleton(AcquireSingleton { singleton, holder, ttl_ms: TTL_MS });
        let Answered::SingletonLeased(lease) = self.subscription.work.change(acquire, timeout).await? else {
            return Err(Refusal::mismatch("a lease"));
        };
        self.epoch = lease.epoch;
        Ok(())
    }

    async fn join(&self, timeout: Duration) -> Result<(), Refusal> {
        let Subscription { work, channel, queue } = &self.subscription;
        bury(work, &format!("{}:", channel.topic.name), timeout).await?;
        if channel.is_stored {
            return Ok(());
        }
        if self.subscription.is_open(timeout).await?
            && !has_others(&self.subscription, &self.singleton, timeout).await?
        {
            // All other members of the group have died, so the events that wait in its queue are dropped.
            tracing::debug!(queue = queue.name, "a group starts over");
            self.subscription.close(timeout).await?;
        }
        self.subscription.open(timeout).await.map(|_| ())
    }

    /// Shows that the subscriber is there, until it leaves.
    async fn stay(mut self, mut over: oneshot::Receiver<()>) {
        loop {
            tokio::select! {
                _ = &mut over => return self.leave().await,
                () = sleep(RENEW_EVERY) => {}
            }
            if let Err(Refusal { message, .. }) = self.renew().await {
                tracing::debug!(queue = self.subscription.queue.name, error = message, "a subscriber is silent");
            }
        }
    }

    async fn renew(&mut self) -> Result<(), Refusal> {
        let (singleton, epoch) = (Some(self.singleton.clone()), self.epoch);
        let renew = RenewSingleton { singleton, epoch, ttl_ms: 0, note: None };
        match self.subscription.change(Command::RenewSingleton(renew), TIMEOUT).await {
            // This server was cut off for long.
            Err(refusal) if refusal.reason == reason::SINGLETON_LOST => self.acquire(TIMEOUT).await?,
            done => done?,
        }
        // The queue may be gone since then, or an operator has deleted the topic.
        if !self.subscription.channel.is_stored && !self.subscription.is_open(TIMEOUT).await? {
            self.subscription.open(TIMEOUT).await?;
        }
        let Work { queue } = &self.subscription.work;
        if self.subscribers.is_time(queue.handle.now()) {
            bury(&self.subscription.work, "", TIMEOUT).await?;
        }
        Ok(())
    }

    /// The subscriber leaves, and with the last one its queue goes.
    async fn leave(&self) {
        let Subscription { work, channel, .. } = &self.subscription;
        let left = async {
            if channel.is_stored {
                return release(work, &self.singleton, self.epoch, true, TIMEOUT).await;
            }
            // Of two members that leave at once, one must find that it is the last. So it looks for others when it is silent itself.
            release(work, &self.singleton, self.epoch, false, TIMEOUT).await?;
            end(&self.subscription, &self.singleton, self.epoch, TIMEOUT).await
        };
        if let Err(Refusal { message, .. }) = left.await {
            tracing::debug!(
                queue = self.subscription.queue.name,
                error = message,
                "another subscriber deletes it later"
            );
        }
    }
}

/// The singletons of subscribers whose names begin with `prefix`.
pub(super) async fn singletons(work: &Work, prefix: &str, timeout: Duration) -> Result<Vec<SingletonInfo>, Refusal> {
    let mut all: Vec<SingletonInfo> = Vec::new();
    let (mut after, mut limit) = (prefix.to_owned(), FIRST_PAGE);
    loop {
        let query = Query::Singletons { namespace: NAMESPACE.to_owned(), after, limit };
        let Answer::Singletons(page) = work.query(query, timeout).await? else {
            return Err(Refusal::mismatch("a page of singletons"));
        };
        let is_last = page.len() < limit;
        limit = limits::PAGE.min(limit * 8);
        after = page.last().map(|last| last.name.name.clone()).unwrap_or_default();
        all.extend(page.into_iter().take_while(|info| info.name.name.starts_with(prefix)));
        if is_last || !after.starts_with(prefix) {
            return Ok(all);
        }
    }
}

/// Whether a queue has a subscriber that listens, besides the one with this singleton.
async fn has_others(subscription: &Subscription, besides: &SingletonRef, timeout: Duration) -> Result<bool, Refusal> {
    let queue = &subscription.queue.name;
    let all = singletons(&subscription.work, &format!("{queue}:"), timeout).await?;
    let is_other = |info: &SingletonInfo| info.name != *besides && queue_of(&info.name) == Some(queue.as_str());
    Ok(all.iter().any(|info| info.remaining_ms > 0 && is_other(info)))
}

/// The queue to whose subscriber a singleton belongs.
pub(super) fn queue_of(singleton: &SingletonRef) -> Option<&str> {
    singleton.name.rsplit_once(':').map(|(queue, _)| queue)
}

/// Sees to the subscribers that are silent because their server has died. `prefix` is the beginning of their singletons' names.
async fn bury(work: &Work, prefix: &str, timeout: Duration) -> Result<(), Refusal> {
    let silent = singletons(work, prefix, timeout).await?.into_iter().filter(|info| info.remaining_ms == 0);
    for SingletonInfo { name, epoch, .. } in silent.take(SILENT) {
        // Others may use this namespace, too.
        if let Some(subscription) = queue_of(&name).and_then(|queue| Subscription::behind(work, queue)) {
            end(&subscription, &name, epoch, timeout).await?;
        } else if queue_of(&name).is_some_and(is_of_subscriber) {
            release(work, &name, epoch, true, timeout).await?;
        }
    }
    Ok(())
}

/// Ends what a silent subscriber has: its queue, unless other members of its group listen, and then its singleton.
async fn end(
    subscription: &Subscription,
    singleton: &SingletonRef,
    epoch: u64,
    timeout: Duration,
) -> Result<(), Refusal> {
    if !has_others(subscription, singleton, timeout).await? {
        subscription.close(timeout).await?;
        // Another member may have come just now, and found the queue still there.
        if has_others(subscription, singleton, timeout).await? {
            subscription.open(timeout).await?;
        }
    }
    release(&subscription.work, singleton, epoch, true, timeout).await
}

/// Ends the lease of a singleton, and maybe forgets it.
async fn release(
    work: &Work,
    singleton: &SingletonRef,
    epoch: u64,
    forget: bool,
    timeout: Duration,
) -> Result<(), Refusal> {
    let release = ReleaseSingleton { singleton: Some(singleton.clone()), epoch, reason: String::new(), forget };
    match work.change(Command::ReleaseSingleton(release), timeout).await {
        // It has another holder by now, or none.
        Err(refusal) if [reason::SINGLETON_LOST, reason::SINGLETON_NOT_FOUND].contains(&refusal.reason) => Ok(()),
        done => done.map(|_| ()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn subscribers_have_names_of_their_own_and_take_turns() {
        let subscribers = Subscribers::new(0x1000);
        assert_eq!([subscribers.name(1), subscribers.name(1)], ["1-1000-0", "1-1000-1"]);
        let now = Instant::now();
        assert!(subscribers.is_time(now) && !subscribers.is_time(now));
        assert!(subscribers.is_time(now + Duration::from_millis(TTL_MS)));
    }
}
