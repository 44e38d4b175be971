//! Runs producers and consumers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::measured::{Measured, body};

/// How long a receive waits.
pub const WAIT: Duration = Duration::from_millis(500);
/// Consumers give up after this time without a message, once the producers have ended.
const DRY_AFTER: Duration = Duration::from_secs(5);

/// Ends when the broker has answered, with an error for each message that it has refused. Answers are awaited in the order of
/// their requests. So with a window above 1, a request must be on its way before its answer is polled.
pub type Answer = BoxFuture<'static, anyhow::Result<Vec<anyhow::Error>>>;

/// Sends messages.
pub trait Producer: Send + 'static {
    /// The most unanswered sends.
    fn window(&self) -> usize;

    /// Sends a batch. An error ends the measurement; an error of the answer is only counted.
    fn send(&mut self, bodies: Vec<Bytes>) -> impl Future<Output = anyhow::Result<Answer>> + Send;
}

/// Receives messages and acks them.
pub trait Consumer: Send + 'static {
    /// The most batches whose acks are unanswered.
    fn window(&self) -> usize;

    /// Waits up to [`WAIT`] for messages, and acks them. Returns the [`age`](crate::age) of each, and the answer to the acks.
    /// An error ends the measurement; an error of the answer is only counted.
    fn receive(&mut self) -> impl Future<Output = anyhow::Result<(Vec<Duration>, Answer)>> + Send;
}

/// What the producers send. Consumers take as many messages as were confirmed; without producers they take `messages`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// The size of a body in bytes.
    pub size: usize,
    /// Messages in one send, from 1.
    pub batch: usize,
    /// Messages a second, over all producers, from 1. `None`: as many as the broker takes.
    pub rate: Option<u32>,
    /// The time before the measurement.
    pub warm_up: Duration,
    /// The longest time of sending after the warm-up.
    pub duration: Duration,
    /// The most messages.
    pub messages: u64,
}

/// The results of a measurement.
#[derive(Debug, Clone)]
pub struct Figures {
    /// From when a message was due until it was confirmed.
    pub enqueue: Measured,
    /// From when a message was due until a consumer had it.
    pub delivery: Measured,
    /// From when an ack was sent until it was confirmed.
    pub ack: Measured,
}

impl Figures {
    /// Refused items and failed calls.
    pub fn errors(&self) -> u64 {
        self.enqueue.errors + self.ack.errors
    }

    /// The reason of one of the errors.
    pub fn first_error(&self) -> Option<&str> {
        self.enqueue.first_error.as_deref().or(self.ack.first_error.as_deref())
    }
}

/// What all producers and consumers of one measurement share.
struct Run {
    load: Load,
    started: Instant,
    /// Messages that producers have taken on.
    drawn: AtomicU64,
    received: AtomicU64,
    /// How many messages the consumers must receive. The largest number while the producers run.
    expected: AtomicU64,
}

impl Load {
    /// So many messages of `size` bytes, one by one and as fast as possible.
    pub fn of_messages(size: usize, messages: u64) -> Load {
        Load { size, batch: 1, rate: None, warm_up: Duration::ZERO, duration: Duration::from_secs(86_400), messages }
    }

    /// Measures. Fails with the first error of a producer or consumer.
    pub async fn run(self, producers: Vec<impl Producer>, consumers: Vec<impl Consumer>) -> anyhow::Result<Figures> {
        let (drawn, received, expected) = (0.into(), 0.into(), u64::MAX.into());
        let run = Arc::new(Run { load: self, started: Instant::now(), drawn, received, expected });
        let mut figures = Figures { enqueue: run.measured(), delivery: run.measured(), ack: run.measured() };
        let waiting = if producers.is_empty() { self.messages } else { 0 };
        let mut sending: JoinSet<_> =
            producers.into_iter().map(|producer| Arc::clone(&run).produce(producer)).collect();
        let mut receiving: JoinSet<_> =
            consumers.into_iter().map(|consumer| Arc::clone(&run).consume(consumer)).collect();
        while let Some(part) = sending.join_next().await {
            figures.enqueue.add(&part??);
        }
        run.expected.store(waiting + figures.enqueue.messages, Ordering::Relaxed);
        while let Some(parts) = receiving.join_next().await {
            let (delivery, ack) = parts??;
            figures.delivery.add(&delivery);
            figures.ack.add(&ack);
        }
        Ok(figures)
    }
}

/// A request on its way: since when, with how many messages, and its answer.
type Unanswered = (Instant, usize, Answer);

impl Run {
    fn measured(&self) -> Measured {
        Measured::new(self.started + self.load.warm_up..self.ends())
    }

    fn ends(&self) -> Instant {
        self.started + self.load.warm_up + self.load.duration
    }

    /// Waits until the next batch is due. Returns from when its latency counts, and its size. `None`: all is sent.
    async fn next_batch(&self) -> Option<(Instant, usize)> {
        let (now, Load { batch, rate, messages, .. }) = (Instant::now(), self.load);
        let before = self.drawn.fetch_add(batch as u64, Ordering::Relaxed);
        let mut due = rate.map_or(now, |rate| self.started + Duration::from_secs(before) / rate);
        if due >= self.ends() || before >= messages {
            return None;
        }
        // A batch that the broker has held up counts from when it was due (no coordinated omission). A batch that is on time
        // counts from the end of the sleep: the timer is up to 2 ms late, which is no latency of the broker.
        if due > now {
            sleep_until(due).await;
            due = Instant::now();
        }
        Some((due, (messages - before).min(batch as u64) as usize))
    }

    async fn produce(self: Arc<Self>, mut producer: impl Producer) -> anyhow::Result<Measured> {
        let (room, (sent, unanswered)) = (Semaphore::new(producer.window()), mpsc::channel(producer.window()));
        let sending = async {
            let sent = sent;
            loop {
                room.acquire().await?.forget();
                let Some((due, count)) = self.next_batch().await else { return anyhow::Ok(()) };
                let answer = producer.send((0..count).map(|_| body(self.load.size, due)).collect()).await?;
                // The receiver lives as long as this loop.
                let _ = sent.send((due, count, answer)).await;
            }
        };
        let (ended, confirmed) = tokio::join!(sending, self.answers(unanswered, &room));
        ended.map(|()| confirmed)
    }

    async fn consume(self: Arc<Self>, mut consumer: impl Consumer) -> anyhow::Result<(Measured, Measured)> {
        let (room, (sent, unanswered)) = (Semaphore::new(consumer.window()), mpsc::channel(consumer.window()));
        let receiving = async {
            let (sent, mut delivery, mut last) = (sent, self.measured(), Instant::now());
            while self.expects_more(last) {
                room.acquire().await?.forget();
                let (ages, answer) = consumer.receive().await?;
                if !ages.is_empty() {
                    last = Instant::now();
                }
                ages.iter().for_each(|age| delivery.record(*age, 1));
                self.received.fetch_add(ages.len() as u64, Ordering::Relaxed);
                // The receiver lives as long as this loop.
                let _ = sent.send((last, ages.len(), answer)).await;
            }
            anyhow::Ok(delivery)
        };
        let (delivery, ack) = tokio::join!(receiving, self.answers(unanswered, &room));
        Ok((delivery?, ack))
    }

    /// Whether more messages may come, for a consumer that got its last message at `last`.
    fn expects_more(&self, last: Instant) -> bool {
        let expected = self.expected.load(Ordering::Relaxed);
        expected == u64::MAX || (self.received.load(Ordering::Relaxed) < expected && last.elapsed() < DRY_AFTER)
    }

    /// Measures each answer, and then makes room for another request.
    async fn answers(&self, mut unanswered: mpsc::Receiver<Unanswered>, room: &Semaphore) -> Measured {
        let mut measured = self.measured();
        while let Some((since, count, answer)) = unanswered.recv().await {
            let (failed, error) = match answer.await {
                Ok(refused) => (refused.len(), refused.into_iter().next()),
                Err(error) => (count.max(1), Some(error)),
            };
            measured.first_error = measured.first_error.or_else(|| error.map(|error| error.to_string()));
            measured.errors += failed as u64;
            measured.record(since.elapsed(), count.saturating_sub(failed) as u64);
            room.add_permits(1);
        }
        measured
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::time::timeout;

    use super::*;

    /// A broker in memory: it counts its messages. It takes 10 ms for a send, and refuses bodies of 13 bytes.
    #[derive(Clone)]
    struct Counter(Arc<Semaphore>);

    impl Producer for Counter {
        fn window(&self) -> usize {
            2
        }

        async fn send(&mut self, bodies: Vec<Bytes>) -> anyhow::Result<Answer> {
            let refused: Vec<_> =
                bodies.iter().filter(|body| body.len() == 13).map(|_| anyhow::anyhow!("unlucky")).collect();
            self.0.add_permits(bodies.len() - refused.len());
            Ok(timeout(Duration::from_millis(10), std::future::pending::<()>()).map(move |_| Ok(refused)).boxed())
        }
    }

    impl Consumer for Counter {
        fn window(&self) -> usize {
            1
        }

        async fn receive(&mut self) -> anyhow::Result<(Vec<Duration>, Answer)> {
            let taken = timeout(WAIT, self.0.acquire()).await.map(|message| message.expect("it is open").forget());
            Ok((taken.iter().map(|()| Duration::ZERO).collect(), async { Ok(Vec::new()) }.boxed()))
        }
    }

    async fn run(load: Load, producers: usize, waiting: usize) -> Figures {
        let broker = Counter(Arc::new(Semaphore::new(waiting)));
        load.run(vec![broker.clone(); producers], vec![broker]).await.expect("a run")
    }

    /// The test clock jumps to the next timer, so the results are exact.
    #[tokio::test(start_paused = true)]
    async fn a_rate_is_kept_and_a_slow_broker_shows_in_the_latencies() {
        let load = Load { rate: Some(400), duration: Duration::from_secs(5), ..Load::of_messages(8, u64::MAX) };
        let fast = run(load, 4, 0).await;
        assert_eq!((fast.enqueue.messages, fast.ack.messages, fast.enqueue.ms(1.0).round()), (2_000, 2_000, 10.0));
        let slow = run(load, 1, 0).await.enqueue;
        assert!(slow.messages == 2_000 && slow.ms(1.0) > 4_900.0, "{}", slow.ms(1.0));
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_rate_only_the_window_holds_a_producer_back() {
        let sent = run(Load { batch: 10, ..Load::of_messages(8, 795) }, 4, 0).await.enqueue;
        assert_eq!((sent.messages, sent.took), (795, Duration::from_millis(100)));
    }

    #[tokio::test(start_paused = true)]
    async fn refused_and_missing_messages_are_not_counted() {
        let refused = run(Load::of_messages(13, 7), 1, 0).await;
        assert_eq!((refused.enqueue.messages, refused.errors(), refused.first_error()), (0, 7, Some("unlucky")));
        assert_eq!(run(Load::of_messages(8, 800), 0, 799).await.ack.messages, 799);
    }
}
