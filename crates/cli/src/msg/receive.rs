//! `rail msg receive`.

use std::time::Duration;

use clap::Args;
use ticketrail_client::command_line::command_in;
use ticketrail_client::{Client, Error, Reason};

use super::look::counts;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::delivery::DeliveryLine;
use crate::view::hold::held_back;

#[derive(Debug, Args)]
pub(super) struct Receive {
    /// The queue, or up to 16 queues; undos and later steps of sagas come first, then the messages of earlier queues
    #[arg(required = true, num_args = 1..=16, value_name = "QUEUE")]
    queues: Vec<String>,
    /// The maximum number of messages, 1 to 1000
    #[arg(long, default_value_t = 1, value_name = "N")]
    max: u32,
    /// How long to wait for the first message, up to 60s
    #[arg(long, value_parser = parse::duration, default_value = "10s", value_name = "DURATION")]
    wait: Duration,
    /// The lease, 1s to 12h [default: the queue's lease]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    lease: Option<Duration>,
    /// The name of the worker, for the history
    #[arg(long, default_value = "rail", value_name = "NAME")]
    worker: String,
    /// Ack the messages as they are received; a message lost in transit is not redelivered (at most once)
    #[arg(long, conflicts_with = "lease")]
    auto_ack: bool,
}

pub(super) async fn run(client: &Client, args: Receive, format: Format) -> Result<Exit, Failure> {
    let names = args.queues.clone();
    let mut queues = args.queues.into_iter();
    let first = queues.next().unwrap_or_default();
    let mut call = client.queue(first).receive().max(args.max).wait(args.wait).worker(args.worker);
    for queue in queues {
        call = call.also(queue);
    }
    if let Some(lease) = args.lease {
        call = call.lease(lease);
    }
    let lines: Vec<DeliveryLine> = if args.auto_ack {
        let taken = call.auto_ack().await?;
        if taken.messages.is_empty() && taken.position.is_some_and(|position| position.replayed) {
            output::say("the response to an attempt was lost in transit, along with the messages in it");
        }
        taken.messages.into_iter().map(DeliveryLine::taken).collect()
    } else {
        call.await?.deliveries.iter().map(DeliveryLine::new).collect()
    };
    output::list(format, &lines)?;
    if format == Format::Table {
        for says in lines.iter().filter_map(DeliveryLine::says) {
            output::say(says);
        }
    }
    if lines.is_empty() {
        output::say(format!("nothing ready in {} within {}", names.join(", "), output::short(args.wait)));
        for name in &names {
            if let Some(why) = why_nothing(client, name).await? {
                output::say(format!("{name}: {why}"));
            }
        }
    }
    Ok(Exit::Ok)
}

/// Why a queue gave no messages. `None`: it is empty.
async fn why_nothing(client: &Client, queue: &str) -> Result<Option<String>, Failure> {
    let info = match client.admin().queue(queue).await {
        Err(Error::Refused(refusal)) if refusal.reason == Reason::QueueNotFound => {
            return Ok(Some("there is no such queue; the first message sent to it creates it".to_owned()));
        }
        // A worker need not be allowed to look at the queue.
        Err(Error::Refused(refusal)) if refusal.reason == Reason::PermissionDenied => return Ok(None),
        info => info?,
    };
    let stats = &info.stats;
    if let Some(why) = held_back(&info) {
        let resume = || format!(" once `{}` is run", command_in(client.namespace(), "queue resume", &[queue], ""));
        let then = if info.pause.is_some() { resume() } else { String::new() };
        return Ok(Some(format!("{why}; {} ready{then}", stats.ready)));
    }
    let others = counts([(stats.delayed, "delayed"), (stats.blocked, "blocked"), (stats.leased, "with receivers")]);
    Ok((!others.is_empty()).then_some(others))
}
