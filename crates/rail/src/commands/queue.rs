//! `rail queue`: creates, shows, changes and purges queues.

mod keys;
mod purge_key;

use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use serde::Serialize;
use ticketrail_client::{Admin, Client, Error, Pause, QueueConfig, Reason};

use crate::confirm::{Sure, confirm};
use crate::connect::{Connection, Scope};
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format};
use crate::parse;
use crate::settings::SettingsArgs;
use crate::view::queue::{QueueCard, QueueLine, dead_letter_queue};
use crate::view::queue_workers::WorkersView;

#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a queue
    Create {
        /// The queue
        queue: String,
        /// Succeed even if the queue exists
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        settings: Box<SettingsArgs>,
    },
    /// List queues: ready, leased and delayed messages, the age of the oldest ready one, dead letters
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        scope: Scope,
        /// Show the node's local state, without asking the leader; this also works without a majority
        #[arg(long)]
        stale_ok: bool,
    },
    /// Show one queue: its workers, settings and counters
    Show {
        /// The queue
        queue: String,
    },
    /// Change a queue's settings; omitted settings are unchanged
    Update {
        /// The queue
        queue: String,
        #[command(flatten)]
        settings: Box<SettingsArgs>,
    },
    /// Delete a queue and all its messages
    Delete {
        /// The queue
        queue: String,
        #[command(flatten)]
        sure: Sure,
        /// Succeed even if the queue does not exist
        #[arg(long)]
        if_exists: bool,
    },
    /// Delete all messages of a queue that are not leased
    Purge {
        /// The queue
        queue: String,
        /// Only the messages with this key; '' is the key of messages without a value. Exits with 3 if some stay because they are
        /// leased or belong to sagas
        #[arg(long, value_name = "KEY")]
        key: Option<String>,
        #[command(flatten)]
        sure: Sure,
    },
    /// Stop delivery; producers can still enqueue
    Pause {
        /// The queue
        queue: String,
        /// The reason, shown with the queue
        #[arg(long, value_parser = parse::reason)]
        reason: String,
        /// Resume at this time
        #[arg(long, value_parser = parse::time, value_name = "TIME", conflicts_with = "for")]
        until: Option<SystemTime>,
        /// Resume after this long
        #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
        r#for: Option<Duration>,
    },
    /// Resume delivery
    Resume {
        /// The queue
        queue: String,
    },
    /// Refuse enqueues; delivery continues
    Close {
        /// The queue
        queue: String,
    },
    /// Accept enqueues again
    Reopen {
        /// The queue
        queue: String,
    },
    /// List a queue's keys, the largest first: their messages, their limits, and what holds each
    Keys(keys::List),
    /// Change the rule of one key: its weight, its limits, or its pause
    #[command(subcommand)]
    Key(keys::Verb),
}

/// How many messages were deleted.
#[derive(Debug, Serialize)]
struct Gone {
    queue: String,
    messages: u64,
}

impl Card for Gone {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![("queue", self.queue.clone()), ("messages removed", self.messages.to_string())]
    }
}

pub(crate) async fn run(args: QueueArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    let admin = client.admin();
    match verb {
        Verb::Create { queue, settings, if_not_exists } => {
            match admin.create_queue(&queue, (*settings).into()).await {
                Err(Error::Refused(refusal)) if if_not_exists && refusal.reason == Reason::QueueExists => {
                    output::say(format!("queue {queue} already exists"));
                }
                made => drop(made?),
            }
            changed(&admin, &queue, format).await
        }
        Verb::Ls { scope, stale_ok } => {
            let list = scope.list(&admin);
            let queues = if stale_ok { list.stale_ok() } else { list }.all_pages().await?;
            let lines: Vec<QueueLine> = queues.iter().map(|queue| QueueLine::new(queue, scope)).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no queues yet: the first message creates one, `rail msg send orders hello`");
            }
            Ok(Exit::Ok)
        }
        Verb::Keys(list) => keys::list(&admin, list, format).await,
        Verb::Key(verb) => keys::change(&admin, verb, format).await,
        Verb::Show { queue } => show(&admin, &queue, format).await,
        Verb::Update { queue, settings } => {
            let settings = QueueConfig::from(*settings);
            if settings == QueueConfig::default() {
                return Err(Failure::usage("expected a setting to change, but none is given", "see --help"));
            }
            let sets_key_by = crate::settings::has_key_by(&settings);
            admin.update_queue(&queue, settings).await?;
            if sets_key_by && let Some(note) = keys::older_messages(&admin.queue(&queue).await?) {
                output::say(note);
            }
            changed(&admin, &queue, format).await
        }
        Verb::Delete { queue, sure, if_exists } => {
            let info = match admin.queue(&queue).await {
                Err(Error::Refused(refusal)) if if_exists && refusal.reason == Reason::QueueNotFound => {
                    output::say(format!("queue {queue} does not exist"));
                    return Ok(Exit::Ok);
                }
                info => info?,
            };
            let depth = info.stats.depth();
            warn_of_sagas(&admin, &queue).await?;
            confirm(&sure, &format!("delete queue {queue} with its {depth} messages ({} leased)?", info.stats.leased))?;
            let messages = admin.delete_queue(&queue).await?;
            if info.dead_letters > 0 {
                let name = dead_letter_queue(&queue, &info.settings);
                output::say(format!("dead letters stay: {name} has {}", info.dead_letters));
            }
            output::card(format, &Gone { queue, messages })?;
            Ok(Exit::Ok)
        }
        Verb::Purge { queue, key: Some(key), sure } => purge_key::run(client, queue, key, &sure, format).await,
        Verb::Purge { queue, key: None, sure } => {
            let stats = admin.queue(&queue).await?.stats;
            let free = stats.depth() - stats.leased;
            warn_of_sagas(&admin, &queue).await?;
            confirm(
                &sure,
                &format!("remove {free} messages of {queue} ({} leased ones may still finish)?", stats.leased),
            )?;
            let messages = admin.purge_queue(&queue).await?;
            output::card(format, &Gone { queue, messages })?;
            Ok(Exit::Ok)
        }
        Verb::Pause { queue, reason, until, r#for } => {
            #[expect(clippy::disallowed_methods, reason = "the person means their own clock")]
            let until = until.or_else(|| r#for.map(|duration| SystemTime::now() + duration));
            let author = std::env::var("USER").unwrap_or_else(|_| "rail".to_owned());
            admin.pause_queue(&queue, Pause { reason, author, until }).await?;
            changed(&admin, &queue, format).await
        }
        Verb::Resume { queue } => {
            admin.resume_queue(&queue).await?;
            changed(&admin, &queue, format).await
        }
        Verb::Close { queue } => {
            admin.close_queue(&queue).await?;
            changed(&admin, &queue, format).await
        }
        Verb::Reopen { queue } => {
            admin.reopen_queue(&queue).await?;
            changed(&admin, &queue, format).await
        }
    }
}

/// Says what becomes of sagas whose steps wait in a queue that is about to be emptied.
async fn warn_of_sagas(admin: &Admin, queue: &str) -> Result<(), Failure> {
    if !admin.views_all_names().await? {
        output::say(format!("sagas that you may not view could have messages in {queue}"));
    }
    for info in admin.saga_definitions().await?.into_iter().filter(|info| info.unfinished > 0) {
        let (name, unfinished) = (info.definition.name().to_owned(), info.unfinished);
        let steps = crate::saga_file::table::SagaTable::of(&info.definition);
        if let Some(step) = steps.all_steps().find(|step| step.queue == queue || step.undo == queue) {
            let what = if step.queue == queue { step.name.clone() } else { format!("the undo of {}", step.name) };
            output::say(format!(
                "{queue} has the messages for {what} of {name}, which has {unfinished} unfinished sagas: those whose \
                 message is removed are undone, or get stuck"
            ));
        }
    }
    Ok(())
}

/// Prints a queue after a change. For people, it is as short as in a list.
async fn changed(admin: &Admin, queue: &str, format: Format) -> Result<Exit, Failure> {
    if format != Format::Table {
        return show(admin, queue, format).await;
    }
    let scope = Scope { all_namespaces: false };
    output::list(format, &[QueueLine::new(&admin.queue_with_workers(queue).await?, scope)])?;
    Ok(Exit::Ok)
}

async fn show(admin: &Admin, queue: &str, format: Format) -> Result<Exit, Failure> {
    let queue = admin.queue_with_workers(queue).await?;
    let workers = WorkersView::new(&queue);
    output::card(format, &QueueCard::new(queue, workers))?;
    Ok(Exit::Ok)
}
