//! A client that runs throughout an upgrade. `cargo xtask upgrade` builds it with the SDK of the release.
//!
//! `released-sdk ADDRESS...` sends numbered messages and works on them until its stdin ends. It fails if a message whose send was
//! acknowledged never comes, or if one number was stored twice.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, NewMessage, Task, TaskError};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// The time between two sends.
const PACE: Duration = Duration::from_millis(50);
/// Each message waits this long, so that some are stored by one version and delivered by another.
const DELAY: Duration = Duration::from_secs(3);
/// A delivery that is lost with its node comes again after this time.
const LEASE: Duration = Duration::from_secs(5);
/// The limit for one call, and for the last message.
const PATIENCE: Duration = Duration::from_secs(90);

#[tokio::main(worker_threads = 1)]
async fn main() -> anyhow::Result<()> {
    let client = Client::builder().addresses(std::env::args().skip(1)).timeout(PATIENCE).connect()?;
    let queue = client.queue("released-sdk");
    let stdin = std::thread::spawn(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
    // The id of the message that had each number, and the numbers that came with two ids.
    let (handled, mut seen) = watch::channel(BTreeMap::new());
    let doubled = Arc::new(Mutex::new(Vec::new()));
    let handler = {
        let doubled = doubled.clone();
        move |number: usize, task: Task| {
            let id = task.message.id;
            handled.send_modify(|handled| {
                if *handled.entry(number).or_insert_with(|| id.clone()) != id {
                    doubled.lock().expect("no panic under the lock").push(number);
                }
            });
            std::future::ready(Ok::<_, TaskError>(()))
        }
    };
    let (stop, mut stopped) = watch::channel(false);
    let mut sent = 0usize;
    // The first send creates the queue.
    queue.send(NewMessage::json(&sent)?).await?;
    let work = queue.worker().lease(LEASE).run_json(handler, async move { drop(stopped.changed().await) });
    let send = async {
        let mut pace = interval(PACE);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while !stdin.is_finished() {
            pace.tick().await;
            sent += 1;
            queue.send(NewMessage::json(&sent)?.delay(DELAY)).await.with_context(|| format!("send number {sent}"))?;
        }
        let all = timeout(PATIENCE, seen.wait_for(|handled| handled.len() > sent)).await.map(drop);
        stop.send_replace(true);
        all.with_context(|| format!("expected {} messages, but {} came", sent + 1, seen.borrow().len()))
    };
    tokio::try_join!(async { work.await.context("work on the queue") }, send)?;
    let doubled = doubled.lock().expect("no panic under the lock");
    ensure!(doubled.is_empty(), "expected each number in one message, but these were in two: {doubled:?}");
    println!("{} sent and handled", sent + 1);
    Ok(())
}
