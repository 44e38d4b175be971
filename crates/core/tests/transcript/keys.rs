//! Keys in scripts.

use std::error::Error;
use std::fmt::Write as _;

use goldenscript::ArgumentConsumer;
use ticketrail_core::Request;
use ticketrail_core::command::{Command, Commit, Content, DeleteKeyRule, Enqueue, KeyRule, PutKeyRule};
use ticketrail_core::query::{KeyHold, KeyHoldReason, KeyInfo, KeySelection, KeyStats};

use super::request::blank;
use super::say::shortened;
use super::{Said, ScriptRunner, queue, repeated};
use crate::words::{at, millis, need};

/// `seller=acme` is a header.
pub(super) fn seller(args: &mut ArgumentConsumer<'_>) -> Option<(String, String)> {
    args.take_key("seller").map(|seller| ("seller".into(), repeated(seller)))
}

/// `rule labels acme weight=4 paused=true`, `unset labels acme`.
pub(super) fn command(name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Option<Command>, Box<dyn Error>> {
    Ok(Some(match name {
        "rule" => Command::PutKeyRule(PutKeyRule {
            queue: Some(queue(need(args, "a queue")?)),
            key: repeated(need(args, "a key")?),
            rule: KeyRule {
                weight: args.take_key("weight").map(str::parse).transpose()?,
                max_leased: args.take_key("max_leased").map(str::parse).transpose()?,
                rate_milli: args.take_key("rate").map(str::parse).transpose()?,
                burst: args.take_key("burst").map(str::parse).transpose()?,
                max_depth: args.take_key("max_depth").map(str::parse).transpose()?,
                paused: args.take_key("paused").map(str::parse).transpose()?,
            },
            replace: args.take_key("replace") == Some("yes"),
            pause_for_ms: args.take_key("for").map_or(Ok(0), millis)?,
            more: Vec::new(),
        }),
        "unset" => Command::DeleteKeyRule(DeleteKeyRule {
            queue: Some(queue(need(args, "a queue")?)),
            key: repeated(need(args, "a key")?),
        }),
        _ => return Ok(None),
    }))
}

impl ScriptRunner {
    /// `send labels a1 a2 b1`: an enqueue in one line, where the letters of each body are its seller. A body of digits has none.
    pub(super) fn send(&mut self, args: &mut ArgumentConsumer<'_>) -> Said {
        let queues = vec![queue(need(args, "a queue")?)];
        let blank = blank(args)?;
        let mut enqueue = Vec::new();
        while let Some(body) = args.next_pos() {
            let seller = body.trim_end_matches(|c: char| c.is_ascii_digit());
            let headers = (!seller.is_empty()).then(|| ("seller".into(), seller.into())).into_iter().collect();
            let message = Some(Content { body: body.to_owned().into(), headers, ..Content::default() });
            enqueue.push(Enqueue { message, ..blank.clone() });
        }
        let first = self.messages.len() + 1;
        let commit = Commit { queues, enqueue, ..Commit::default() };
        let said = self.propose(vec![Request::anonymous(Command::Commit(commit))])?;
        Ok(match self.messages.len() {
            _ if said.contains("refused") => said,
            last if last == first => format!("sent m{first}"),
            last => format!("sent m{first} to m{last}"),
        })
    }

    /// `turns labels max=5`: a receive, of which only the bodies are told.
    pub(super) fn turns(&mut self, args: &mut ArgumentConsumer<'_>) -> Said {
        let request = self.request("receive", args)?;
        let said = self.propose(vec![request])?;
        let bodies: Vec<&str> = said.lines().filter_map(|line| line.split('"').nth(1)).collect();
        Ok(if bodies.is_empty() || said.starts_with("refused") { said } else { bodies.join(" ") })
    }

    /// `keys labels`, `keys labels acme`, `keys labels only=rules`, `keys labels largest=2`.
    pub(super) fn keys(&self, args: &mut ArgumentConsumer<'_>) -> Said {
        let queue = queue(need(args, "a queue")?);
        let keys = match (args.next_pos(), args.take_key("largest")) {
            (Some(key), _) => self.machine.key_page(&queue, KeySelection::One(repeated(key)), 1)?.keys,
            (None, Some(limit)) => self.machine.key_page(&queue, KeySelection::ByDepth, limit.parse()?)?.keys,
            (None, None) => self.machine.keys(&queue, args.take_key("only") == Some("rules"), 2)?,
        };
        Ok(if keys.is_empty() { "no keys".into() } else { keys.iter().map(say_key).collect() })
    }
}

/// A key with its counts, the limits that apply to it, and what holds it.
fn say_key(key: &KeyInfo) -> String {
    let mut said = format!("{:?}: depth {} ready {} leased {}", shortened(&key.key), key.depth, key.ready, key.leased);
    let limits = key.limits;
    let weight = if limits.weight == 1 { 0 } else { limits.weight.into() };
    for (name, limit) in [
        ("weight", weight),
        ("max_leased", limits.max_leased),
        ("rate", limits.rate_milli),
        ("burst", limits.burst),
        ("max_depth", limits.max_depth),
    ] {
        if limit > 0 {
            let _ = write!(said, ", {name} {limit}");
        }
    }
    if key.rule.is_some() {
        said.push_str(", has a rule");
    }
    if let Some(hold) = &key.hold {
        let _ = write!(said, ", {}", say_hold(hold));
    }
    said + "\n"
}

pub(super) fn say_hold(hold: &KeyHold) -> String {
    let until = hold.more_at.map_or(String::new(), |more_at| format!(" until {}", at(more_at.0)));
    match hold.reason {
        KeyHoldReason::Paused => format!("paused{until}"),
        KeyHoldReason::Unavailable => format!("unavailable{until}"),
        KeyHoldReason::MaxLeased => "held by its leases".into(),
        KeyHoldReason::Rate => format!("held by its rate{until}"),
    }
}

pub(super) fn say_stats(stats: &KeyStats) -> String {
    let KeyStats { keys, held_keys, held_messages, rules, paused_keys } = stats;
    format!("keys {keys} held keys {held_keys} held messages {held_messages} rules {rules} paused {paused_keys}")
}
