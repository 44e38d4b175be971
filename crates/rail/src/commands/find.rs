//! `rail find`: all that the cluster knows under a text, such as an order number.

use clap::Args;
use ticketrail_client::Client;

use super::saga::list;
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::view::find::FindLine;

#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    #[command(flatten)]
    connection: Connection,
    /// The id or search key of a saga; the id, dedup id or group of a message. Must match exactly
    text: String,
    /// The maximum number of results
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
    /// List the oldest sagas first, instead of the newest
    #[arg(long)]
    oldest_first: bool,
}

pub(crate) async fn run(args: FindArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = find(&client, &args.text, args.limit, args.oldest_first, format).await;
    client.close().await;
    done
}

async fn find(client: &Client, text: &str, limit: usize, oldest_first: bool, format: Format) -> Result<Exit, Failure> {
    let (mut lines, mut next, mut has_sagas): (Vec<FindLine>, Option<String>, _) = (Vec::new(), None, false);
    loop {
        let call = client.admin().find(text);
        let page = match next.take() {
            Some(token) => call.after(token).await?,
            None => call.await?,
        };
        if !page.sagas.is_empty() && !std::mem::replace(&mut has_sagas, true) {
            // Sagas come first. A list has what the search lacks: a choice of order, and their current steps.
            let found =
                list::sagas(list::in_order(client.sagas().search_key(text), oldest_first), limit.saturating_add(1))
                    .await?;
            lines.extend(found.sagas.iter().map(FindLine::saga));
        }
        lines.extend(page.messages.iter().map(FindLine::message));
        lines.extend(page.finished.iter().map(|message| FindLine::finished(message, text)));
        next = page.next;
        if next.is_none() || lines.len() >= limit {
            break;
        }
    }
    let more = next.is_some() || lines.len() > limit;
    lines.truncate(limit);
    if lines.is_empty() && !more {
        let namespace = client.namespace();
        let what = format!("expected something under {text:?} in namespace {namespace}, but there is nothing");
        let hint = "give the whole id, search key, dedup id or group; `rail msg peek --tag KEY=VALUE` looks for tags. \
                    Finished work is only kept for a limited time";
        return Err(Failure::new(Exit::NotFound, what, hint));
    }
    output::list(format, &lines)?;
    if more {
        output::say(format!("these are the first {}: --limit shows more", lines.len()));
    }
    Ok(Exit::Ok)
}
