//! Generated requests for every method but `SealCluster`, while the server is killed with -9 again and again. Whatever they say,
//! the server answers with a reason, starts again, keeps the messages of others, and its log gives its state once more.
//!
//! `TICKETRAIL_TEST_GENERATED_SECONDS` says for how long, 8 by default; `TICKETRAIL_TEST_SEED` repeats the requests of a run.

mod request;
mod wire;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, RetryPolicy};
use ticketrail_cluster_tests::replay;
use ticketrail_cluster_tests::server::Server;
use ticketrail_cluster_tests::size::size;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use self::request::{Generator, Method};
use self::wire::call;
use crate::turns;

/// Calls at one time.
const AT_ONCE: usize = 16;
/// How long a call may take: many generated receives wait for a minute.
const PATIENCE: Duration = Duration::from_millis(300);
/// The queue of an ordinary client beside the generated ones. No generated request names it.
const WITNESS: &str = "witness";

#[test]
#[ignore = "needs a minute or more"]
fn generated_requests_harm_nobody() -> anyhow::Result<()> {
    let _turn = turns::together();
    let seconds = size("TICKETRAIL_TEST_GENERATED_SECONDS", 8)?;
    let seed = size("TICKETRAIL_TEST_SEED", fastrand::u64(..))?;
    println!("seed {seed}");
    let dir = tempfile::tempdir()?;
    // The whole log is replayed at the end.
    let mut server = Server::start(dir.path(), &["--log-retention-bytes", "64GiB", "--log-retention-age", "7d"])?;
    let runtime = tokio::runtime::Runtime::new()?;
    let policy = RetryPolicy { timeout: Duration::from_secs(30), ..RetryPolicy::default() };
    let witness = runtime.block_on(async { Client::builder().address(server.url()).retry(policy).connect() })?;
    let mut generator = Generator::new(seed, WITNESS)?;
    let (begun, mut kills, mut sent) = (Instant::now(), 0_u32, 0_u64);
    let mut ends: BTreeMap<String, u64> = BTreeMap::new();
    while begun.elapsed() < Duration::from_secs(seconds) {
        let until = Instant::now() + Duration::from_millis(generator.rng.u64(500..3_000));
        let calls = runtime.block_on(async {
            witness.queue(WITNESS).send(sent.to_string()).await?;
            sent += 1;
            flood(&server.url(), &mut generator, until, &mut ends).await
        })?;
        // In the middle of the last calls.
        server.kill_9()?;
        kills += 1;
        runtime.block_on(finish(calls, &mut generator, &mut ends))?;
        server.restart().context("start again after generated requests")?;
    }
    let received = runtime.block_on(async {
        let mut bodies = Vec::new();
        while (bodies.len() as u64) < sent {
            let got = witness.queue(WITNESS).receive().max(1_000).wait(Duration::from_secs(10)).await?;
            ensure!(
                !got.deliveries.is_empty(),
                "expected {sent} messages of an ordinary client, but {} are left",
                bodies.len()
            );
            for delivery in got.deliveries {
                bodies.push(String::from_utf8_lossy(&delivery.message.body).parse::<u64>()?);
                delivery.ack().await?;
            }
        }
        witness.close().await;
        anyhow::Ok(bodies)
    })?;
    ensure!(received == (0..sent).collect::<Vec<_>>(), "expected each message once and in order, but got {received:?}");
    let status = server.stop()?;
    ensure!(status.success(), "expected a clean stop, but {status}:\n{}", server.log());
    let replayed = replay::check_dir(&server.data_dir())?;
    let requests: u64 = ends.values().sum();
    println!(
        "{requests} requests, {kills} kills, {} entries replayed to the same state; ends: {ends:?}",
        replayed.entries
    );
    ensure!(
        ends.get("Ok").is_some_and(|ok| *ok * 50 > requests),
        "expected some requests to be carried out, but {ends:?}"
    );
    Ok(())
}

type Calls = JoinSet<(Method, Result<Vec<u8>, Status>)>;

/// Sends requests until `until`, and leaves the last ones on their way.
async fn flood(
    url: &str,
    generator: &mut Generator,
    until: Instant,
    ends: &mut BTreeMap<String, u64>,
) -> anyhow::Result<Calls> {
    let channel: Channel = Endpoint::from_shared(url.to_owned())?.connect().await?;
    let mut calls = Calls::new();
    while Instant::now() < until {
        while calls.len() >= AT_ONCE {
            if let Some(done) = calls.join_next().await {
                judge(done?, generator, ends)?;
            }
        }
        let (method, requests) = generator.request();
        let channel = channel.clone();
        calls.spawn(async move {
            let answer = tokio::time::timeout(PATIENCE, call(channel, &method, requests)).await;
            (method, answer.unwrap_or_else(|_| Err(Status::cancelled("the client has gone"))))
        });
    }
    Ok(calls)
}

async fn finish(mut calls: Calls, generator: &mut Generator, ends: &mut BTreeMap<String, u64>) -> anyhow::Result<()> {
    while let Some(done) = calls.join_next().await {
        judge(done?, generator, ends)?;
    }
    Ok(())
}

/// No request may find a bug: those have codes of their own.
fn judge(
    (method, answer): (Method, Result<Vec<u8>, Status>),
    generator: &mut Generator,
    ends: &mut BTreeMap<String, u64>,
) -> anyhow::Result<()> {
    let code = match &answer {
        Ok(answer) => {
            generator.learn(answer);
            Code::Ok
        }
        Err(status) => {
            let of_connection = std::error::Error::source(status).is_some();
            let is_bug = [Code::Internal, Code::Unknown, Code::DataLoss, Code::Unimplemented].contains(&status.code());
            ensure!(of_connection || !is_bug, "{}: expected an answer or a reason, but {status:?}", method.path);
            status.code()
        }
    };
    *ends.entry(format!("{code:?}")).or_default() += 1;
    Ok(())
}
