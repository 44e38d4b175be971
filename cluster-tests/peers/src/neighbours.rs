//! How long a polite client waits beside one greedy client. Both have the same address, as behind a proxy.

use std::time::Duration;

use anyhow::Context as _;
use ticketrail_bench::Load;
use ticketrail_bench::sdk::{Calls, StreamConsumer, StreamProducer};
use ticketrail_client::Client;
use ticketrail_poll::due;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::args::Args;
use crate::broker::{Broker as _, QUEUE, WINDOW, without_errors};
use crate::deadline::{self, OVERRUN, within};
use crate::rail::Rail;
use crate::table::Run;

/// Calls that the polite client may have at one time, of each kind.
const POLITE_CALLS: usize = 32;
/// Bytes of a large body: nearly the default limit.
const LARGE: usize = 1_000_000;
/// Connections with partial calls, and the calls on each.
const PARTIAL: (u32, u32) = (96, 1_000);

/// What the greedy client does, as fast as the cluster lets it.
#[derive(Debug, Clone, Copy)]
enum Greed {
    Nothing,
    /// Sends bodies of `size` bytes over a stream. It also receives them if it `consumes`.
    Stream {
        size: usize,
        consumes: bool,
    },
    /// Sends `batch` bodies of `size` bytes in each of 16 calls at a time, on each of its `connections`.
    Calls {
        connections: usize,
        size: usize,
        batch: usize,
    },
    /// Begins calls that announce a large request, and sends one byte of each.
    PartialCalls,
}

/// The rows of the table.
const GREEDS: [(&str, Greed); 9] = [
    ("p99 ms alone", Greed::Nothing),
    ("p99 ms, stream of 1 MB in and out", Greed::Stream { size: LARGE, consumes: true }),
    ("p99 ms, stream of 1 KiB", Greed::Stream { size: 1_024, consumes: false }),
    ("p99 ms, stream of 1 MB", Greed::Stream { size: LARGE, consumes: false }),
    ("p99 ms, calls of 1,000 x 1 KiB", Greed::Calls { connections: 1, size: 1_024, batch: 1_000 }),
    ("p99 ms, calls of 1 MB", Greed::Calls { connections: 1, size: LARGE, batch: 1 }),
    ("p99 ms, 32 x calls of 1,000 x 16 B", Greed::Calls { connections: 32, size: 16, batch: 1_000 }),
    ("p99 ms, 8 x calls of 1 MB", Greed::Calls { connections: 8, size: LARGE, batch: 1 }),
    ("p99 ms, 96,000 partial calls", Greed::PartialCalls),
];

/// Measures the polite client beside each kind of greed, each on a new cluster of `start`. A figure is that of its enqueues or
/// its acks, whichever are slower.
pub(crate) async fn all(start: impl AsyncFn() -> anyhow::Result<Rail>, args: &Args) -> anyhow::Result<Run> {
    let mut run = Vec::new();
    for (name, greed) in GREEDS {
        let rail = start().await?;
        let (leader, load) = (rail.addresses[rail.leader().await?].clone(), args.load());
        let polite = [rail.connect(0).await?];
        let callers = || Calls::spread(&polite, &["polite".to_owned()], POLITE_CALLS, 1);
        // The first message creates its queue.
        without_errors(deadline::run(Load::of_messages(load.size, 1), callers(), callers()).await?)?;
        // On a runtime of its own, the greedy client cannot hold up the tasks of the polite one.
        let greedy = tokio::task::spawn_blocking(move || {
            let limit = load.warm_up + load.duration + OVERRUN;
            let greedy = within(limit, "the end of the greedy client", greed.run(&leader, load));
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(greedy)
        });
        let figures =
            without_errors(deadline::run(Load { rate: Some(args.rate), ..load }, callers(), callers()).await?)?;
        let taken = greedy.await?.context(name)?;
        let ms = |quantile| figures.enqueue.ms(quantile).max(figures.ack.ms(quantile));
        eprintln!(
            "  {name}: {:.1}; p50 {:.1}, longest {:.1}; the greedy client: {taken:.0}/s",
            ms(0.99),
            ms(0.5),
            ms(1.0)
        );
        run.push((name, ms(0.99)));
    }
    Ok(run)
}

impl Greed {
    /// Goes on for as long as `load`. Returns how many messages or calls it got rid of in a second.
    async fn run(self, leader: &str, load: Load) -> anyhow::Result<f64> {
        let connect = || Client::builder().addresses([leader]).connect();
        let queue = connect()?.queue(QUEUE);
        let figures = match self {
            Greed::Nothing => return Ok(0.0),
            Greed::Stream { size, consumes } => {
                let producer = StreamProducer::new(&queue, (64 << 20) / size, 0);
                let consumer = consumes.then(|| StreamConsumer::new(&queue, WINDOW));
                Load { size, ..load }.run(vec![producer], consumer.into_iter().collect()).await?
            }
            Greed::Calls { connections, size, batch } => {
                let clients = (0..connections).map(|_| connect()).collect::<Result<Vec<_>, _>>()?;
                let callers = Calls::spread(&clients, &[QUEUE.to_owned()], connections * 16 * batch, batch);
                Load { size, batch, ..load }.run(callers, Vec::<Calls>::new()).await?
            }
            Greed::PartialCalls => return partial_calls(leader, load.warm_up, load.duration).await,
        };
        Ok(figures.enqueue.per_second())
    }
}

/// Opens all partial calls at once after `wait`, and holds them for `duration`.
async fn partial_calls(address: &str, wait: Duration, duration: Duration) -> anyhow::Result<f64> {
    // Frames of HTTP/2 (RFC 9113, section 4.1), and header fields as literals (RFC 7541, section 6.2.2).
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    let field = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    let (data, headers, settings, end_headers) = (0, 1, 4, 4);
    let path = "/ticketrail.v1.QueueService/Enqueue";
    let fields = [(":method", "POST"), (":scheme", "http"), (":path", path), ("content-type", "application/grpc")];
    let fields = fields.map(field).concat();
    let begun = [&[0][..], &(8_u32 << 20).to_be_bytes(), &[0x0a]].concat();
    let mut bytes = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(settings, 0, 0, &[])].concat();
    for stream in (0..PARTIAL.1).map(|number| 2 * number + 1) {
        bytes.extend([frame(headers, end_headers, stream, &fields), frame(data, 0, stream, &begun)].concat());
    }
    let started = due(Some(Instant::now() + wait)).await;
    let mut connections = Vec::new();
    for _ in 0..PARTIAL.0 {
        let mut connection = TcpStream::connect(address).await?;
        connection.write_all(&bytes).await?;
        connections.push(connection);
    }
    due(Some(started + duration)).await;
    Ok(f64::from(PARTIAL.0 * PARTIAL.1) / duration.as_secs_f64())
}
