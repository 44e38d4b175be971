//! The Rust SDK's driver for the conformance suite. It speaks the protocol of `../DRIVER.md`.
//!
//! It runs on one thread, so a handler that blocks stops everything but the SDK's own thread.

mod applications;
mod calls;
mod handler;
mod naive;
mod protocol;
mod rail_work;
mod together;
mod workers;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use ticketrail_client::Client;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::mpsc;

use crate::naive::Without;
use crate::protocol::{Command, Connect, failure, print};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let (without, rail) = match &arguments[..] {
        [flag, events] if flag == "--handle" => return rail_work::handle(events.as_ref()).await,
        [flag, rail] if flag == "--rail" => (None, Some(PathBuf::from(rail))),
        _ => (Without::from_arguments(arguments.into_iter())?, None),
    };
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    let mut lines = read_stdin();
    let mut driver = None;
    while let Some(line) = lines.recv().await {
        let done = match &driver {
            None => Driver::connect(&line, without, rail.clone()).map(|connected| {
                driver = Some(connected);
                json!({})
            }),
            Some(driver) => driver.carry_out(&line).await,
        };
        print(&match done {
            Ok(reply) => json!({ "ok": reply }),
            Err(error) => json!({ "error": failure(&error) }),
        });
    }
    Ok(())
}

/// Reads commands on a thread, which ends the process when stdin closes, even while a handler blocks.
fn read_stdin() -> mpsc::Receiver<String> {
    // The runner waits for each reply, so this is never full.
    let (sender, lines) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                break;
            }
        }
        std::process::exit(0);
    });
    lines
}

/// The function behind `token_function`.
fn token_in(file: &Path) -> std::io::Result<String> {
    print(&json!({ "event": "token_asked" }));
    loop {
        match std::fs::read_to_string(file)?.as_str() {
            "hang" => ticketrail_poll::pass(Duration::from_millis(10)),
            "" => return Err(std::io::Error::other("the provider is down")),
            token => return Ok(token.to_owned()),
        }
    }
}

/// A driver that has had its `connect`.
struct Driver {
    client: Client,
    connect: Connect,
    /// The same as it came, for a child.
    first_command: Value,
    without: Option<Without>,
    /// The `rail` whose `work` stands in for the SDK's worker.
    rail: Option<PathBuf>,
}

impl Driver {
    fn connect(line: &str, without: Option<Without>, rail: Option<PathBuf>) -> anyhow::Result<Self> {
        let Command::Connect(connect) = serde_json::from_str(line)? else {
            bail!("expected `connect` as the first command, but got {line}");
        };
        let mut builder = Client::builder().addresses(&connect.addresses).namespace(&connect.namespace);
        if let Some(token) = &connect.token {
            builder = builder.token(token);
        }
        if let Some(file) = std::env::var_os("TICKETRAIL_TOKEN_FILE") {
            builder = builder.token_file(file);
        }
        if let Some(file) = connect.token_function.clone() {
            builder = builder.token_from_provider(move |_| token_in(&file));
        }
        if let Some(file) = connect.token_provider.clone() {
            let cache = Mutex::new(String::new());
            builder = builder.token_from_provider(move |request| {
                let mut cached = cache.lock().unwrap_or_else(PoisonError::into_inner);
                if cached.is_empty() || request.refused.as_deref() == Some(cached.as_str()) {
                    *cached = token_in(&file)?;
                }
                Ok(cached.clone())
            });
        }
        if let Some(file) = &connect.ca_file {
            builder = builder.tls_authority_file(file);
        }
        if let [Some(cert), Some(key)] = ["TICKETRAIL_TLS_CERT", "TICKETRAIL_TLS_KEY"].map(std::env::var_os) {
            builder = builder.tls_identity_files(cert, key);
        }
        if connect.hooks {
            builder = builder.hook(applications::Printing);
        }
        if let Some(timeout) = connect.timeout_ms {
            builder = builder.timeout(Duration::from_millis(timeout));
        }
        Ok(Self { client: builder.connect()?, connect, first_command: serde_json::from_str(line)?, without, rail })
    }

    async fn carry_out(&self, line: &str) -> anyhow::Result<Value> {
        let Self { client, connect, first_command, without, rail } = self;
        match serde_json::from_str(line)? {
            Command::Connect(_) => bail!("expected one `connect`, but got a second"),
            Command::Send(send) if *without == Some(Without::RequestIds) => naive::send(connect, send).await,
            Command::Send(send) => calls::send(client, send).await,
            Command::SendMany(many) => calls::send_many(client, many).await,
            Command::Together(calls) => together::run(client, calls).await,
            Command::Publish(publish) => calls::publish(client, publish).await,
            Command::Commit(commit) => calls::commit(client, commit).await,
            Command::Start(start) => calls::start(client, start).await,
            Command::Signal(signal) => calls::signal(client, signal).await,
            Command::Cancel(cancel) => calls::cancel(client, cancel).await,
            Command::Wait(wait) => calls::wait(client, wait).await,
            Command::Work(work) if *without == Some(Without::LeaseExtension) => naive::work(client, work).await,
            Command::Work(work) => match rail {
                Some(rail) => rail_work::start(rail, connect, &work),
                None => workers::work(client, work).await,
            },
            Command::Participate(part) if *without == Some(Without::Contract) => naive::participate(client, part).await,
            Command::Participate(part) => workers::participate(client, part).await,
            Command::Install { postgres } => applications::install(&postgres).await,
            Command::Outbox(outbox) => applications::outbox(client, outbox).await,
            Command::Failure { definition, id } => applications::failure(client, definition, id).await,
            Command::Counts { queue } => applications::counts(client, &queue).await,
            Command::Result(of) => applications::result(client, of).await,
            Command::CancelMessage(of) => applications::cancel_message(client, of).await,
            Command::Reschedule(of) => applications::reschedule(client, of).await,
            Command::Schedule(schedule) => applications::schedule(client, schedule).await,
            Command::SendLossy { queue } => calls::send_lossy(client, &queue).await,
            Command::WaitMany(waits) => Ok(calls::wait_many(client, &waits)),
            Command::State => Ok(json!({ "state": workers::STATE.lock().ok().map(|state| state.as_str()) })),
            Command::SendFromChild => send_from_child(first_command, serde_json::from_str(line)?).await,
        }
    }
}

/// Starts this program again, and lets it connect and send.
async fn send_from_child(connect: &Value, mut send: Value) -> anyhow::Result<Value> {
    send["do"] = json!("send");
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start a child")?;
    let mut stdin = child.stdin.take().context("take the child's stdin")?;
    let mut replies = BufReader::new(child.stdout.take().context("take the child's stdout")?).lines();
    for command in [connect, &send] {
        stdin.write_all(format!("{command}\n").as_bytes()).await?;
        let reply = replies.next_line().await?.context("expected a reply, but the child has ended")?;
        if serde_json::from_str::<Value>(&reply)?.get("ok").is_none() {
            bail!("expected the child to succeed, but it replied {reply}");
        }
    }
    drop(stdin);
    child.wait().await?;
    Ok(json!({}))
}
