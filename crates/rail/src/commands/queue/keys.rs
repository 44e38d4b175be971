//! `rail queue keys` and `rail queue key`: the keys of a queue, and their rules.

use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use ticketrail_client::command_line::{command_in, key_text};
use ticketrail_client::{Admin, Error, KeyHoldReason, KeyInfo, ListKeys, QueueInfo};

use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::settings::rule::RuleTable;
use crate::view::key::KeyLine;

/// The most keys in a page, and so in a list of the largest.
const PAGE: u32 = 1_000;

#[derive(Debug, Args)]
pub(super) struct List {
    /// The queue
    queue: String,
    /// Sort by name
    #[arg(long)]
    by_name: bool,
    /// Only keys that have a rule, by name
    #[arg(long)]
    rules: bool,
    /// Only this key, even if it has no messages; '' is the key of messages without a value
    #[arg(long, value_name = "KEY", conflicts_with_all = ["by_name", "rules", "limit"])]
    key: Option<String>,
    /// The maximum number of keys [default: 20 in a table; in JSON the 1000 largest, or all by name]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    limit: Option<u32>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Give a key its own weight or limits; omitted ones are unchanged
    Set {
        #[command(flatten)]
        which: Which,
        /// Remove the weight and the limits that are not given; a pause stays
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        rule: RuleTable,
    },
    /// Stop the delivery of a key's messages; producers can still enqueue
    Pause {
        #[command(flatten)]
        which: Which,
        /// Resume after this long; this replaces an earlier pause
        #[arg(long, value_parser = pause_time, value_name = "DURATION")]
        r#for: Option<Duration>,
    },
    /// Resume the delivery of a key's messages: end its pause, and a worker's hold
    Resume(Which),
    /// Delete the rule of a key, which also ends its pause and a worker's hold
    Unset(Which),
}

#[derive(Debug, Args)]
pub(super) struct Which {
    /// The queue
    queue: String,
    /// The key; '' is the key of messages without a value. Put -- before one that begins with a dash
    key: String,
}

fn pause_time(text: &str) -> Result<Duration, String> {
    match parse::duration(text)? {
        Duration::ZERO => {
            Err("expected a time above zero; without --for, the pause lasts until you resume the key".to_owned())
        }
        time => Ok(time),
    }
}

pub(super) async fn list(admin: &Admin, args: List, format: Format) -> Result<Exit, Failure> {
    let List { queue, by_name, rules, key, limit } = args;
    let limit = limit.or((format == Format::Table).then_some(20));
    let call = admin.list_keys(&queue);
    let (keys, note) = match key {
        Some(key) => (vec![admin.key(&queue, &key).await?], None),
        None if rules => first(call.rules_only(), limit.unwrap_or(u32::MAX)).await?,
        None if by_name => first(call, limit.unwrap_or(u32::MAX)).await?,
        None => largest(call, limit.unwrap_or(PAGE)).await?,
    };
    let info = admin.queue(&queue).await?;
    let unlimited = keys.iter().find_map(|key| without_a_value(&info, key));
    let lines: Vec<KeyLine> = keys.into_iter().map(|key| KeyLine::new(key, cluster_time(&info))).collect();
    output::list(format, &lines)?;
    if info.stats.keys.is_none() {
        let update = command_in(&info.namespace, "queue update", &[&queue], "--key-by header:NAME");
        output::say(format!("queue {queue} has no keys: `{update}` turns them on"));
    } else if lines.is_empty() {
        output::say(format!("no key of {queue} has {}a rule", if rules { "" } else { "messages or " }));
    }
    [older_messages(&info), unlimited, note].into_iter().flatten().for_each(output::say);
    Ok(Exit::Ok)
}

/// A note if all messages of a queue with keys are older than those. A list of keys does not show them.
pub(super) fn older_messages(queue: &QueueInfo) -> Option<String> {
    let depth = queue.stats.depth();
    (queue.stats.keys?.keys == 0 && depth > 0).then(|| {
        format!(
            "messages from before the keys were turned on: {depth}. They do not get the key of their header or tag, so its limits \
             and its pause do not apply to them"
        )
    })
}

/// A note if messages escape the queue's limits in the empty key, which is where a misspelt `key_by` puts all of them.
fn without_a_value(queue: &QueueInfo, key: &KeyInfo) -> Option<String> {
    let key_by = queue.settings.key_by.as_deref().filter(|key_by| !key_by.is_empty())?;
    (key.key.is_empty() && key.depth > 0 && key.rule.is_none()).then(|| {
        format!(
            "messages without a value for {key_by}: {}. They share the key \"\", which has no limits without a rule. Names are \
             case-sensitive",
            key.depth
        )
    })
}

/// Keys, and a note if others are left out.
type Shown = (Vec<KeyInfo>, Option<String>);

/// The first keys by name.
async fn first(call: ListKeys, limit: u32) -> Result<Shown, Error> {
    // One key more than it shows tells whether there are more.
    let (mut keys, mut call) = (Vec::new(), call.page_size(limit.saturating_add(1).min(PAGE)));
    loop {
        let page = call.clone().await?;
        keys.extend(page.keys);
        if keys.len() > limit as usize {
            keys.truncate(limit as usize);
            return Ok((keys, Some(format!("these are the first {limit}: --limit shows more"))));
        }
        let Some(token) = page.next else { return Ok((keys, None)) };
        call = call.after(token);
    }
}

/// The keys with the most messages.
async fn largest(call: ListKeys, limit: u32) -> Result<Shown, Failure> {
    if limit > PAGE {
        let what = format!("expected a --limit of at most {PAGE} for the largest keys, but got {limit}");
        return Err(Failure::usage(what, "--by-name lists any number"));
    }
    let size = (limit + 1).min(PAGE);
    let mut page = call.by_depth().page_size(size).await?;
    let is_full = page.keys.len() >= size as usize;
    page.keys.truncate(limit as usize);
    let note = match (page.partial, is_full) {
        (true, _) => Some(
            "the queue has more keys than were compared, so larger ones may be missing; --by-name lists all".to_owned(),
        ),
        (false, true) => Some(format!("these are the {limit} largest: --limit or --by-name shows more")),
        (false, false) => None,
    };
    Ok((page.keys, note))
}

pub(super) async fn change(admin: &Admin, verb: Verb, format: Format) -> Result<Exit, Failure> {
    let (Verb::Set { which, .. } | Verb::Pause { which, .. } | Verb::Resume(which) | Verb::Unset(which)) = &verb;
    let Which { queue, key } = which;
    match &verb {
        Verb::Set { rule, replace: true, .. } => admin.replace_key_rule(queue, key, (*rule).into()).await?,
        Verb::Set { rule, .. } if rule.is_empty() => {
            return Err(Failure::usage("expected a weight or a limit to set, but none is given", "see --help"));
        }
        Verb::Set { rule, .. } => admin.put_key_rule(queue, key, (*rule).into()).await?,
        Verb::Pause { r#for: Some(time), .. } => admin.pause_key_for(queue, key, *time).await?,
        Verb::Pause { r#for: None, .. } => admin.pause_key(queue, key).await?,
        Verb::Resume(_) => admin.resume_key(queue, key).await?,
        Verb::Unset(_) => {
            let hold = admin.key(queue, key).await?.hold.map(|hold| hold.reason);
            let had_rule = admin.delete_key_rule(queue, key).await?;
            if let Some(reason @ (KeyHoldReason::Paused | KeyHoldReason::Unavailable)) = hold {
                output::say(format!(
                    "key {} of {queue} was {}, and is delivered again",
                    key_text(key),
                    reason.as_str()
                ));
            } else if !had_rule {
                output::say(format!("key {} of {queue} had no rule", key_text(key)));
            }
        }
    }
    let (key, queue) = (admin.key(queue, key).await?, admin.queue(queue).await?);
    output::card(format, &KeyLine::new(key, cluster_time(&queue)))?;
    Ok(Exit::Ok)
}

/// The time at which the cluster described a queue, if a message was ready. This machine's clock may differ from it.
pub(super) fn cluster_time(queue: &QueueInfo) -> Option<SystemTime> {
    queue.stats.oldest_ready_at?.checked_add(queue.stats.oldest_ready_age?)
}
