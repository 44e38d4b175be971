//! `rail bench`: measures throughput, and latency at a given rate.
//!
//! It uses streams, as the SDK's producer and consumer do; with `--unary`, each message or batch is a call. By default,
//! the load is a closed loop: a fixed number of messages is in flight, and each finished one is followed by the next.
//! With `--rate`, it is an open loop: messages are due at fixed times, and a latency counts from when the message was
//! due, not from when it was sent. So a pause of the server shows in the latencies (no coordinated omission).
//!
//! `rail bench saga` measures the steps of sagas, and plain messages beside them.

mod report;
mod saga;

#[cfg(feature = "server")]
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ticketrail_bench::sdk::{Calls, StreamConsumer, StreamProducer};
use ticketrail_bench::{Figures, Load};
use ticketrail_client::{Admin, Client, QueueConfig, Reason};

use self::report::{Report, SagaReport};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;

#[derive(Debug, Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    connection: Connection,
    /// What to measure
    #[arg(value_enum, default_value_t = What::Both)]
    what: What,
    /// The number of producers, each with its own connection
    #[arg(long, default_value_t = 4, value_name = "N")]
    producers: usize,
    /// The number of consumers, each with its own connection
    #[arg(long, default_value_t = 4, value_name = "N")]
    consumers: usize,
    /// The maximum number of unconfirmed messages per producer
    #[arg(long, default_value_t = 256, value_name = "N")]
    unconfirmed: usize,
    /// The maximum number of unsettled deliveries per consumer
    #[arg(long, default_value_t = 256, value_name = "N")]
    prefetch: usize,
    /// Enqueue, receive and settle with calls instead of streams
    #[arg(long)]
    unary: bool,
    /// With --unary: messages in flight at one time, over all producers, and again over all consumers. For `saga`: sagas in
    /// flight, and then plain messages
    #[arg(long, default_value_t = 256, value_name = "N")]
    outstanding: usize,
    /// The size of a message body
    #[arg(long, value_parser = parse::size, default_value = "1KiB", value_name = "SIZE")]
    size: u64,
    /// Messages per second, across all producers [default: as fast as possible]
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// With --unary: messages in one enqueue call
    #[arg(long, default_value_t = 1, value_name = "N")]
    batch: usize,
    /// With --unary: messages in one receive call, and acks in one settle call
    #[arg(long, default_value_t = 16, value_name = "N")]
    receive_batch: usize,
    /// How long to send. For `saga`: first plain messages for this long, then sagas
    #[arg(long, value_parser = parse::duration, default_value = "10s", value_name = "DURATION")]
    duration: Duration,
    /// For `receive`: messages to enqueue before the measurement
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    messages: u64,
    /// The queue for this run, created now and deleted at the end; refused if it exists and is not from an earlier run
    #[arg(long, default_value = "rail-bench", value_name = "QUEUE")]
    queue: String,
    /// Start a server in a temporary directory, and measure that one
    #[cfg(feature = "server")]
    #[arg(long)]
    serve: bool,
    /// Where --serve creates its temporary directory; this selects the disk to measure
    #[cfg(feature = "server")]
    #[arg(long, value_name = "DIR", requires = "serve")]
    dir: Option<PathBuf>,
}

/// What to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum What {
    /// Only producers
    Enqueue,
    /// Only consumers, on messages that are enqueued first
    Receive,
    /// Producers and consumers together
    Both,
    /// Sagas of three steps, and plain messages to compare them with
    Saga,
}

impl What {
    fn produces(self) -> bool {
        match self {
            What::Enqueue | What::Both => true,
            What::Receive | What::Saga => false,
        }
    }

    fn consumes(self) -> bool {
        match self {
            What::Receive | What::Both => true,
            What::Enqueue | What::Saga => false,
        }
    }
}

pub(crate) async fn run(args: BenchArgs, format: Format) -> Result<Exit, Failure> {
    let counts = [
        ("--producers", args.producers),
        ("--consumers", args.consumers),
        ("--unconfirmed", args.unconfirmed),
        ("--prefetch", args.prefetch),
        ("--outstanding", args.outstanding),
        ("--batch", args.batch),
        ("--receive-batch", args.receive_batch),
    ];
    let wrong = |problem: String| Err(Failure::usage(problem, "see `rail bench --help`"));
    if let Some((option, count)) = counts.iter().find(|(_, count)| !(1..=1_000_000).contains(count)) {
        return wrong(format!("expected {option} from 1 to 1000000, but it is {count}"));
    }
    let mistakes = [
        (args.size > 16 << 20, "expected a --size of at most 16MiB, which no request can exceed"),
        (args.duration.is_zero(), "expected a --duration above 0"),
        (args.batch > 1 && !args.unary, "expected --unary with --batch: a stream makes its own batches"),
        (
            args.what == What::Receive && args.rate.is_some(),
            "expected no --rate for `receive`: only producers have one",
        ),
    ];
    if let Some((_, problem)) = mistakes.iter().find(|(is_made, _)| *is_made) {
        return wrong((*problem).to_owned());
    }
    if args.rate == Some(0) {
        return Err(Failure::usage("expected a rate of at least 1, but it is 0", "omit --rate for full speed"));
    }
    if args.what == What::Saga && (args.rate.is_some() || args.unary) {
        return Err(Failure::usage(
            "expected neither --rate nor --unary for `saga`, which keeps a fixed number in flight",
            "set that number with --outstanding",
        ));
    }
    #[cfg(feature = "server")]
    if args.serve {
        return with_server(args, format).await;
    }
    measure(&args, &args.connection.addresses, format).await
}

/// Starts a server, measures it, and stops it in any case.
#[cfg(feature = "server")]
async fn with_server(args: BenchArgs, format: Format) -> Result<Exit, Failure> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("ticketrail-bench-");
    let dir = match &args.dir {
        Some(dir) => builder.tempdir_in(dir)?,
        None => builder.tempdir()?,
    };
    let mut server = ticketrail_demo::child::Server::start(&std::env::current_exe()?, dir.path()).await?;
    let address = server.address();
    let measured = tokio::select! {
        measured = measure(&args, std::slice::from_ref(&address), format) => measured,
        _ = tokio::signal::ctrl_c() => Ok(Exit::Interrupted),
    };
    server.stop().await?;
    measured
}

async fn measure(args: &BenchArgs, addresses: &[String], format: Format) -> Result<Exit, Failure> {
    let builder = args.connection.builder()?.addresses(addresses).namespace(&args.connection.namespace);
    let client = |timeout| builder.clone().timeout(timeout).connect();
    let admin = client(args.connection.timeout)?.admin();
    make_queue(&admin, &args.queue).await?;
    let clients = |count: usize| (0..count).map(|_| client(Duration::from_secs(30))).collect::<Result<Vec<_>, _>>();
    let (producing, consuming) = (clients(args.producers)?, clients(args.consumers)?);
    for client in producing.iter().chain(&consuming) {
        client.warm_up().await?;
    }
    if args.what == What::Saga {
        let figures = saga::run(args, &admin, &producing, &consuming).await?;
        admin.delete_queue(&args.queue).await?;
        output::card(format, &SagaReport::new(args, &figures))?;
        return Ok(if figures.errors == 0 { Exit::Ok } else { Exit::Partly });
    }
    let fixed = Load::of_messages(usize::try_from(args.size).unwrap_or(usize::MAX), args.messages);
    let timed = Load { rate: args.rate, duration: args.duration, messages: u64::MAX, ..fixed };
    let figures = match args.what {
        What::Receive => {
            output::say(format!("putting {} messages there first", args.messages));
            let Figures { enqueue, .. } = run_load(args, fixed, &producing, &[]).await?;
            output::say("receiving and acking them");
            Figures { enqueue, ..run_load(args, fixed, &[], &consuming).await? }
        }
        What::Enqueue => run_load(args, timed, &producing, &[]).await?,
        What::Both | What::Saga => run_load(args, timed, &producing, &consuming).await?,
    };
    admin.delete_queue(&args.queue).await?;
    output::card(format, &Report::new(args, &figures))?;
    if let Some(error) = figures.first_error() {
        output::say(format!("the first error: {error}"));
    }
    Ok(if figures.errors() == 0 { Exit::Ok } else { Exit::Partly })
}

/// Runs a load over calls or over streams, as `args` say.
async fn run_load(args: &BenchArgs, load: Load, producing: &[Client], consuming: &[Client]) -> anyhow::Result<Figures> {
    if args.unary {
        let calls = |clients, batch| Calls::spread(clients, std::slice::from_ref(&args.queue), args.outstanding, batch);
        return Load { batch: args.batch, ..load }
            .over_calls(calls(producing, args.batch), calls(consuming, args.receive_batch))
            .await;
    }
    let producers = producing.iter().map(|client| StreamProducer::new(&client.queue(&args.queue), args.unconfirmed, 0));
    let consumers = consuming.iter().map(|client| StreamConsumer::new(&client.queue(&args.queue), args.prefetch));
    load.over_streams(producers.collect(), consumers.collect()).await
}

/// Creates the queue for this run. Deletes an old queue of this name only if an earlier run created it.
async fn make_queue(admin: &Admin, queue: &str) -> Result<(), Failure> {
    let settings = QueueConfig::default().max_depth(0).lease(Duration::from_secs(60)).owner(OWNER.to_owned());
    match admin.create_queue(queue, settings.clone()).await {
        Err(error) if error.reason() == Some(&Reason::QueueExists) => {
            if admin.queue(queue).await?.settings.owner.as_deref() != Some(OWNER) {
                return Err(Failure::new(
                    Exit::Conflict,
                    format!(
                        "expected no queue {queue}, since `rail bench` deletes its queue at the end, but there is one"
                    ),
                    "name another with --queue, or leave it out",
                ));
            }
            admin.delete_queue(queue).await?;
            admin.create_queue(queue, settings).await?;
            Ok(())
        }
        made => Ok(made.map(drop)?),
    }
}

/// The owner in the settings of the queue. A later run recognises the queue by it.
const OWNER: &str = "rail bench";
