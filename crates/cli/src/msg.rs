//! `rail msg`: sends, receives, settles, changes and shows messages.

mod change;
mod line;
mod look;
mod receive;
mod send;
mod settle;

use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use ticketrail_client::{Client, MessageRef, Refusal};

pub use self::look::{Seen, State, looked_at_some, sort_for_sending};
use crate::connect::Connection;
use crate::exit::{Exit, Failure, exit_of};
use crate::output::{self, Format};

/// The arguments of `rail msg`.
#[derive(Debug, Args)]
pub struct MsgArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Send a message; its body comes from the command line, a file or stdin
    Send(Box<send::Send>),
    /// Lease messages and print them with their lease tokens
    Receive(receive::Receive),
    /// Acknowledge messages by their lease tokens: the work is done, and they are deleted
    Ack(settle::Ack),
    /// Report a failure: the message is retried later, or dead-lettered with --permanent
    Nack(settle::Nack),
    /// Return messages to the queue unfinished; no failure is counted
    Release(settle::Tokens),
    /// Extend the leases of messages
    Extend(settle::Extend),
    /// Cancel messages that are not leased
    Cancel(change::Cancel),
    /// Change when messages become ready
    Reschedule(change::Reschedule),
    /// Show messages without receiving them
    Peek(look::Peek),
    /// Show one message with its history, whichever queue it is in, or its outcome
    Get(look::Get),
}

/// Boxed, so that the command is compiled in this crate and with its optimisation.
pub fn run(args: MsgArgs, format: Format) -> LocalBoxFuture<'static, Result<Exit, Failure>> {
    Box::pin(carry_out(args, format))
}

async fn carry_out(args: MsgArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = match args.verb {
        Verb::Send(send) => send::run(&client, *send, format).await,
        Verb::Receive(receive) => receive::run(&client, receive, format).await,
        Verb::Ack(ack) => settle::ack(&client, ack, format).await,
        Verb::Nack(nack) => settle::nack(&client, nack, format).await,
        Verb::Release(tokens) => settle::release(&client, tokens, format).await,
        Verb::Extend(extend) => settle::extend(&client, extend, format).await,
        Verb::Cancel(cancel) => change::cancel(&client, cancel, format).await,
        Verb::Reschedule(reschedule) => change::reschedule(&client, reschedule, format).await,
        Verb::Peek(peek) => look::peek(&client, peek, format).await,
        Verb::Get(get) => look::get(&client, get, format).await,
    };
    client.close().await;
    done
}

/// Messages, by their ids, or by a queue and dedup ids.
#[derive(Debug, Args)]
struct Targets {
    /// Message ids, such as 1.17.m4.1043
    #[arg(required_unless_present = "dedup", conflicts_with = "dedup", value_name = "ID")]
    ids: Vec<String>,
    /// A dedup id instead of a message id; repeatable
    #[arg(long, value_name = "ID", requires = "queue")]
    dedup: Vec<String>,
    /// The queue to which the message was sent with that dedup id
    #[arg(long, value_name = "QUEUE", requires = "dedup")]
    queue: Option<String>,
}

impl Targets {
    /// The targets, each with the text that names it.
    fn each(self, client: &Client) -> Vec<(String, MessageRef)> {
        let queue = client.queue(self.queue.unwrap_or_default());
        let ids = self.ids.into_iter().map(|id| (id.clone(), MessageRef::from(id)));
        ids.chain(self.dedup.into_iter().map(|id| (id.clone(), queue.dedup(id)))).collect()
    }
}

/// The exit code for a list: 0 if nothing was refused, 3 if some items were. If all were refused, it is the failure of
/// the first one. Programs find every refusal in the output.
fn judge<'a>(format: Format, refusals: impl Iterator<Item = Option<&'a Refusal>>) -> Result<Exit, Failure> {
    let mut items = 0_usize;
    let mut refused: Vec<(usize, &Refusal)> = Vec::new();
    for refusal in refusals {
        items += 1;
        if let Some(refusal) = refusal {
            refused.push((items, refusal));
        }
    }
    let Some((_, first)) = refused.first() else { return Ok(Exit::Ok) };
    if refused.len() == items {
        let mut failure = Failure::from(ticketrail_client::Error::Refused((*first).clone()));
        failure.exit = exit_of(first);
        return Err(failure);
    }
    if format != Format::Table {
        return Ok(Exit::Partly);
    }
    for (number, refusal) in &refused {
        output::say(format!("item {number}: {refusal}"));
    }
    output::say(format!("{} of {items} were refused", refused.len()));
    Ok(Exit::Partly)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketrail_client::{Code, Reason};

    use super::*;

    fn refusal(code: Code, reason: Reason) -> Refusal {
        Refusal { code, reason, text: "no".to_owned(), metadata: BTreeMap::new(), retry_after: None }
    }

    #[test]
    fn a_list_is_done_partly_done_or_refused() {
        let lost = refusal(Code::FailedPrecondition, Reason::LeaseLost);
        assert_eq!(judge(Format::Table, [None, None].into_iter()).ok(), Some(Exit::Ok));
        assert_eq!(judge(Format::Table, [None, Some(&lost)].into_iter()).ok(), Some(Exit::Partly));
        let all = judge(Format::Json, [Some(&lost), Some(&lost)].into_iter()).expect_err("all refused");
        assert_eq!(all.exit, Exit::Conflict);
        assert_eq!(judge(Format::Table, std::iter::empty()).ok(), Some(Exit::Ok));
    }
}
