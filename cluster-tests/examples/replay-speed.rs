//! Measures a replay. It fills a topic, replays it to a queue, and meanwhile sends to another queue and watches the server's memory.
//!
//! `replay-speed [EVENTS [ADDRESS [HTTP_ADDRESS]]]`: by default a million events, and the addresses of `rail dev`. The HTTP address
//! serves `/metrics`. All that it creates is in a namespace of its own, and is deleted at the end.

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ticketrail_client::{Client, EventFilter, EventPosition, NewEvent, OnFull, QueueConfig, Retention};
use tokio::time::{Interval, MissedTickBehavior, interval};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

const TOPIC: &str = "events";
const REPLAYED: &str = "replayed";
const PLAIN: &str = "plain";
const BODY_BYTES: usize = 200;
/// Each aggregate has this many events, as an order has.
const EVENTS_OF_AGGREGATE: u64 = 5;
const PUBLISHERS: usize = 32;
/// The most events of one publish.
const BATCH: u64 = 15;

#[tokio::main]
async fn main() -> Outcome<()> {
    let mut args = std::env::args().skip(1);
    let events: u64 = args.next().map_or(Ok(1_000_000), |count| count.parse())?;
    let address = args.next().unwrap_or_else(|| "127.0.0.1:50000".to_owned());
    let http = args.next().unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    resident_mib(&http).await?;
    let namespace = format!("replay-bench-{}", std::process::id());
    let client = Client::builder().address(address).connect()?.in_namespace(&namespace);
    let admin = client.admin();
    admin.set_retention(TOPIC, Some(Retention::new(Duration::from_secs(86_400), 1 << 40))).await?;
    admin.create_queue(PLAIN, QueueConfig::default()).await?;
    admin.create_queue(REPLAYED, QueueConfig::default().max_depth(0)).await?;
    let measured = measure(&client, events, &http).await;
    admin.delete_topic(TOPIC).await?;
    admin.delete_queue(REPLAYED).await?;
    admin.delete_queue(PLAIN).await?;
    measured
}

async fn measure(client: &Client, events: u64, http: &str) -> Outcome<()> {
    let (admin, began) = (client.admin(), Instant::now());
    fill(client, events).await?;
    println!(
        "published    {events} events of {BODY_BYTES} bytes, {:.0} a second",
        events as f64 / began.elapsed().as_secs_f64()
    );
    admin.subscribe(TOPIC, REPLAYED, EventFilter::default(), OnFull::Grow).await?;
    let before = resident_mib(http).await?;
    let is_over = Arc::new(AtomicBool::new(false));
    let plain = tokio::spawn(plain_sends(client.clone(), is_over.clone()));
    let (began, mut peak) = (Instant::now(), before);
    client.topic(TOPIC).replay(REPLAYED, EventPosition::Earliest).start().await?;
    let mut samples = every(Duration::from_millis(100));
    let copied = loop {
        let topic = admin.topic(TOPIC).await?;
        let cursor = topic.cursor(REPLAYED).ok_or("expected a replay, but there is none")?;
        if cursor.ended_at.is_some() {
            break cursor.copied;
        }
        peak = peak.max(resident_mib(http).await?);
        samples.tick().await;
    };
    let seconds = began.elapsed().as_secs_f64();
    is_over.store(true, Ordering::Relaxed);
    let mut sends = plain.await??;
    let after = resident_mib(http).await?;
    let depth = admin.queue(REPLAYED).await?.stats;
    if (copied, depth.ready + depth.blocked) != (events, events) {
        return Err(format!("expected {events} copies, but {copied} were counted, and the queue has {depth:?}").into());
    }
    sends.sort();
    let ms = |percent: usize| sends[(sends.len() * percent).div_ceil(100) - 1].as_secs_f64() * 1_000.0;
    println!("replayed     {copied} events in {seconds:.1} s, {:.0} a second", copied as f64 / seconds);
    println!("resident     {before:.0} MiB before, {:.0} MiB at the peak, {after:.0} MiB after", peak.max(after));
    println!(
        "plain queue  {} sends meanwhile: p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms",
        sends.len(),
        ms(50),
        ms(99),
        ms(100)
    );
    Ok(())
}

async fn fill(client: &Client, events: u64) -> Outcome<()> {
    let next = Arc::new(AtomicU64::new(0));
    let publisher = |_| {
        let (topic, next) = (client.topic(TOPIC), next.clone());
        tokio::spawn(async move {
            loop {
                let first = next.fetch_add(BATCH, Ordering::Relaxed);
                if first >= events {
                    return Outcome::Ok(());
                }
                let batch: Vec<_> = (first..events.min(first + BATCH)).map(event).collect();
                for result in topic.publish_batch(batch).await?.results {
                    result.map_err(|refusal| refusal.text)?;
                }
            }
        })
    };
    for publisher in (0..PUBLISHERS).map(publisher).collect::<Vec<_>>() {
        publisher.await??;
    }
    Ok(())
}

fn event(number: u64) -> NewEvent {
    let (order, version) = (number / EVENTS_OF_AGGREGATE, number % EVENTS_OF_AGGREGATE + 1);
    NewEvent::new(format!("{number:0BODY_BYTES$}"))
        .event_type("order.changed")
        .aggregate(format!("order-{order}"), version)
}

/// Sends one message after the other to a queue that has nothing to do with the topic. Returns how long each took.
async fn plain_sends(client: Client, is_over: Arc<AtomicBool>) -> Outcome<Vec<Duration>> {
    let (queue, mut took) = (client.queue(PLAIN), Vec::new());
    let mut sends = every(Duration::from_millis(2));
    while took.is_empty() || !is_over.load(Ordering::Relaxed) {
        let began = Instant::now();
        queue.send("plain").await?;
        took.push(began.elapsed());
        sends.tick().await;
    }
    Ok(took)
}

/// Paces samples. One that is late does not make the next ones come sooner.
fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// The server's resident memory, from its metrics.
async fn resident_mib(http: &str) -> Outcome<f64> {
    let http = http.to_owned();
    let read = move || {
        let mut stream =
            TcpStream::connect(&http).map_err(|error| format!("expected metrics at {http}, but: {error}"))?;
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page)?;
        let bytes = page.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
        Outcome::Ok(bytes.ok_or("expected the resident memory among the metrics")?.parse::<f64>()? / 1_048_576.0)
    };
    tokio::task::spawn_blocking(read).await?
}
