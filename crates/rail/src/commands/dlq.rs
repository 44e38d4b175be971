//! `rail dlq`: dead letters: why they were dead-lettered, and their way back.

mod redrive;

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use serde::Serialize;
use ticketrail_client::{Client, Error, MessageInfo, Peek, QueueConfig, QueueInfo, Reason};

use super::msg::{Seen, State, looked_at_some, sort_for_sending};
use crate::connect::{Connection, Scope};
use crate::exit::{Exit, Failure};
use crate::output::{self, Format, Row, millis, short};
use crate::view::dead_letter::{CauseLine, RedriveCard};
use crate::view::message::DeadLine;
use crate::view::queue::dead_letter_queue;

#[derive(Debug, Args)]
pub(crate) struct DlqArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List dead-letter queues: their messages, their sources, the age of the oldest message
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        scope: Scope,
    },
    /// Show dead letters with their reason and last failure
    Show {
        /// A dead-letter queue, or its source queue
        queue: String,
        /// Only dead letters with this code, as `rail dlq causes` shows it
        #[arg(long)]
        code: Option<String>,
        /// Only dead letters with this key; '' is the key of messages without a value
        #[arg(long, value_name = "KEY")]
        key: Option<String>,
        /// The state of the dead letters
        #[arg(long, value_enum, default_value_t = State::Any)]
        state: State,
        /// The maximum number of messages
        #[arg(long, default_value_t = 20, value_name = "N")]
        limit: usize,
    },
    /// Show why messages are dead letters: the codes of their last failures, each with its count
    Causes {
        /// A dead-letter queue, or its source queue
        queue: String,
    },
    /// Redrive dead letters to their source queues; shows a count and asks first
    Redrive(redrive::RedriveArgs),
    /// Delete dead letters permanently; shows a count and asks first
    Discard(redrive::Which),
    /// List redrives: those in progress, and the most recent ones of each queue
    Tasks {
        /// A dead-letter queue, or its source queue [default: all]
        queue: Option<String>,
    },
    /// Cancel a redrive; messages already moved are not moved back
    Cancel {
        /// A dead-letter queue, or its source queue
        queue: String,
    },
}

/// A dead-letter queue.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct DlqLine {
    namespace: String,
    name: String,
    /// The name to show in a table.
    #[serde(skip)]
    shown: String,
    messages: u64,
    sources: Vec<String>,
    oldest_ready_age_ms: Option<u64>,
}

impl Row for DlqLine {
    const COLUMNS: &'static [&'static str] = &["NAME", "MESSAGES", "OLDEST", "SOURCES"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.shown.clone(),
            self.messages.to_string(),
            self.oldest_ready_age_ms.map(|ms| short(std::time::Duration::from_millis(ms))).unwrap_or_default(),
            self.sources.join(" "),
        ]
    }
}

/// The dead-letter queues among `queues`: those that another queue names, and those with dead letters whose source was
/// deleted or has another dead-letter queue now.
fn dead_letter_queues(queues: &[QueueInfo], scope: Scope) -> Vec<DlqLine> {
    let mut sources = sources(queues);
    queues
        .iter()
        .filter_map(|queue| {
            let sources = sources.remove(&(queue.namespace.clone(), queue.name.clone()));
            if sources.is_none() && !(holds_dead_letters(queue) && queue.stats.depth() > 0) {
                return None;
            }
            Some(DlqLine {
                shown: scope.name(&queue.namespace, &queue.name),
                namespace: queue.namespace.clone(),
                name: queue.name.clone(),
                messages: queue.stats.depth(),
                sources: sources.unwrap_or_default(),
                oldest_ready_age_ms: queue.stats.oldest_ready_age.map(millis),
            })
        })
        .collect()
}

/// The dead-letter queues that `queues` name, by namespace and name, each with its sources. They may not exist yet.
fn sources(queues: &[QueueInfo]) -> BTreeMap<(String, String), Vec<String>> {
    let mut sources: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for queue in queues {
        let name = (queue.namespace.clone(), dead_letter_queue(&queue.name, &queue.settings));
        sources.entry(name).or_default().push(queue.name.clone());
    }
    sources
}

/// Whether dead letters have ever come to this queue. Other messages come from elsewhere only by a redrive.
fn holds_dead_letters(queue: &QueueInfo) -> bool {
    queue.stats.moved_in > queue.stats.redriven
}

/// Finds the dead-letter queue for `queue` in one namespace: the queue itself, or its dead-letter queue. `None`: there
/// is no such queue.
fn meant(queue: &str, queues: &[QueueInfo]) -> Option<String> {
    let info = queues.iter().find(|info| info.name == queue);
    if sources(queues).keys().any(|(_, name)| name == queue) || info.is_some_and(holds_dead_letters) {
        return Some(queue.to_owned());
    }
    // A queue that was deleted has left its dead letters behind.
    let default = dead_letter_queue(queue, &QueueConfig::default());
    let left_behind = queues.iter().any(|info| info.name == default && holds_dead_letters(info)).then_some(default);
    info.map(|info| dead_letter_queue(queue, &info.settings)).or(left_behind)
}

pub(crate) async fn run(args: DlqArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    match args.verb {
        Verb::Ls { scope } => {
            let lines = dead_letter_queues(&scope.queues(&client.admin()).await?, scope);
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no dead letters in the queues that you may view");
            }
        }
        Verb::Show { queue, code, key, state, limit } => show(&client, &queue, code, key, state, limit, format).await?,
        Verb::Causes { queue } => causes(&client, &queue, format).await?,
        Verb::Redrive(args) => {
            let Found { name, depth, .. } = find(&client, &args.which.queue).await?;
            let dead = client.dead_letters(&name);
            return args
                .which
                .run(client.namespace(), &dead, depth.map(|_| args.call(&name, &dead)), "move", format)
                .await;
        }
        Verb::Discard(which) => {
            let Found { name, depth, .. } = find(&client, &which.queue).await?;
            let dead = client.dead_letters(&name);
            return which
                .run(client.namespace(), &dead, depth.map(|_| which.select(&name, dead.discard())), "delete", format)
                .await;
        }
        Verb::Tasks { queue } => {
            let found = match queue {
                Some(queue) => match find(&client, &queue).await? {
                    Found { name, depth: Some(_), .. } => client.dead_letters(name).redrives().await?,
                    Found { depth: None, .. } => Vec::new(),
                },
                None => client.redrives().await?,
            };
            let lines: Vec<_> = found.into_iter().map(RedriveCard::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no redrives yet: start one with `rail dlq redrive QUEUE`");
            }
        }
        Verb::Cancel { queue } => {
            let Found { name, depth, .. } = find(&client, &queue).await?;
            if depth.is_none() {
                return Err(Failure::plain(Exit::NotFound, format!("no dead letters in {name}")));
            }
            let dead = client.dead_letters(name);
            let number = dead.cancel().await?;
            let redrive = dead.redrives().await?.into_iter().find(|redrive| redrive.number == number);
            if let Some(redrive) = redrive {
                output::card(format, &RedriveCard::new(redrive))?;
            }
        }
    }
    Ok(Exit::Ok)
}

/// A dead-letter queue.
struct Found {
    name: String,
    /// Its messages. `None`: it does not exist yet. The first dead letter creates it.
    depth: Option<u64>,
    /// The queues of its namespace that the caller may view.
    queues: Vec<QueueInfo>,
}

/// The dead-letter queue for `queue`: the queue itself, or its dead-letter queue.
async fn find(client: &Client, queue: &str) -> Result<Found, Error> {
    let admin = client.admin();
    let queues = admin.queues().await?;
    let name = match meant(queue, &queues) {
        Some(name) => name,
        // If the queue does not exist, this call fails and says so.
        None => dead_letter_queue(queue, &admin.queue(queue).await?.settings),
    };
    let depth = match queues.iter().find(|info| info.name == name) {
        Some(info) => Some(info.stats.depth()),
        // The list also lacks it if the caller may not view it.
        None => match admin.queue(&name).await {
            Err(error) if error.reason() == Some(&Reason::QueueNotFound) => None,
            info => Some(info?.stats.depth()),
        },
    };
    Ok(Found { name, depth, queues })
}

async fn causes(client: &Client, queue: &str, format: Format) -> Result<(), Failure> {
    let Found { name, depth, queues } = find(client, queue).await?;
    let Some(depth) = depth else {
        output::list::<CauseLine>(format, &[])?;
        output::say(format!("no dead letters in {name}"));
        return Ok(());
    };
    let mut causes = client.dead_letters(&name).causes().await?;
    causes.sort_by_key(|cause| std::cmp::Reverse(cause.messages));
    let counted: u64 = causes.iter().map(|cause| cause.messages).sum();
    let sources: BTreeSet<String> = causes.iter().map(|cause| cause.source_queue.clone()).collect();
    let lines: Vec<_> = causes.into_iter().map(CauseLine::new).collect();
    output::list(format, &lines)?;
    match depth.saturating_sub(counted) {
        0 if lines.is_empty() => output::say(format!("no dead letters in {name}")),
        0 => {}
        others => output::say(format!(
            "{others} more messages in {name} have no code: producers sent them there, or they are older than these counts"
        )),
    }
    for source in queues.iter().filter(|info| sources.contains(&info.name)) {
        let (owner, runbook) = (source.settings.owner.as_deref(), source.settings.runbook_url.as_deref());
        let help = [("owner", owner), ("runbook", runbook)].into_iter().filter_map(|(name, value)| {
            let value = value.filter(|value| !value.is_empty())?;
            Some(format!("{name} {value}"))
        });
        let help = help.collect::<Vec<_>>().join(", ");
        if !help.is_empty() {
            output::say(format!("{}: {help}", source.name));
        }
    }
    Ok(())
}

async fn show(
    client: &Client,
    queue: &str,
    code: Option<String>,
    key: Option<String>,
    state: State,
    limit: usize,
    format: Format,
) -> Result<(), Failure> {
    let Found { name, depth, .. } = find(client, queue).await?;
    let has_code = |info: &MessageInfo| {
        let dead = info.message.dead_letter.as_ref();
        code.as_ref().is_none_or(|code| dead.is_some_and(|dead| dead.code == *code))
    };
    let mut seen = match depth {
        Some(_) => {
            looked_at_some(client, &name, state, |look| key.iter().fold(look, Peek::key), has_code, limit).await?
        }
        None => Seen { messages: Vec::new(), more: false },
    };
    sort_for_sending(&mut seen.messages, format);
    let lines: Vec<_> = seen.messages.into_iter().map(DeadLine::new).collect();
    output::list(format, &lines)?;
    let depth = depth.unwrap_or(0);
    match lines.len() {
        0 if depth == 0 => output::say(format!("no dead letters in {name}")),
        shown if seen.more => output::say(format!("{shown} of {depth} in {name} are shown: --limit shows more")),
        shown if (shown as u64) < depth => output::say(format!("{shown} of {depth} in {name} match")),
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: Scope = Scope { all_namespaces: false };

    fn queue(name: &str, dead_letters: &str, ready: u64) -> QueueInfo {
        let mut queue = QueueInfo::default();
        (queue.namespace, queue.name, queue.id) = ("default".to_owned(), name.to_owned(), 1);
        queue.settings = QueueConfig::default().dead_letter_queue(dead_letters.to_owned());
        queue.stats.ready = ready;
        queue
    }

    #[test]
    fn a_dead_letter_queue_is_one_that_another_names() {
        let queues = [
            queue("a", "", 1),
            queue("a.dlq", "", 2),
            queue("b", "morgue", 3),
            queue("c", "morgue", 4),
            queue("morgue", "", 5),
            queue("d", "", 6),
        ];
        let found = dead_letter_queues(&queues, HERE);
        let names: Vec<_> = found.iter().map(|line| (line.name.as_str(), line.messages)).collect();
        assert_eq!(names, [("a.dlq", 2), ("morgue", 5)]);
        assert_eq!(found.last().map(|line| line.sources.join(" ")), Some("b c".to_owned()));
    }

    #[test]
    fn dead_letters_outlive_their_source_and_are_found_by_either_name() {
        let dead = |name: &str, ready| {
            let mut info = queue(name, "", ready);
            info.stats.moved_in = 2;
            info
        };
        // The sources of `a.dlq` and `morgue` were deleted. No message of `b` has been dead-lettered yet.
        let queues = [dead("a.dlq", 2), dead("empty.dlq", 0), dead("morgue", 1), queue("b", "", 1)];
        let listed = dead_letter_queues(&queues, HERE);
        let names: Vec<_> = listed.iter().map(|line| (line.name.as_str(), line.messages)).collect();
        assert_eq!(names, [("a.dlq", 2), ("morgue", 1)]);
        let meant = |name| meant(name, &queues);
        assert_eq!([meant("a.dlq"), meant("empty.dlq")].map(Option::unwrap), ["a.dlq", "empty.dlq"]);
        assert_eq!([meant("a"), meant("b"), meant("b.dlq")].map(Option::unwrap), ["a.dlq", "b.dlq", "b.dlq"]);
        assert_eq!(meant("nowhere"), None);
    }
}
