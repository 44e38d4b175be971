//! How a script speaks of dead letters and their way back.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use bytes::Bytes;
use goldenscript::ArgumentConsumer;
use ticketrail_core::command::{CancelRedrive, Command, DeadLetterFilter, StartRedrive};
use ticketrail_core::query::{DeadReason, RedriveState, Stayed};
use ticketrail_core::{Answer, Query};

use super::say::short;
use super::{Said, ScriptRunner, moment, queue};
use crate::words::{at, need};

impl ScriptRunner {
    /// A word for each command; `None`: it is not about redrives.
    pub(super) fn redrive(
        &self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Result<Option<Command>, Box<dyn Error>> {
        Ok(Some(match name {
            "redrive" | "discard" => Command::StartRedrive(self.task(name, args)?),
            "cancel_redrive" => Command::CancelRedrive(CancelRedrive { queue: Some(queue(need(args, "a queue")?)) }),
            _ => return Ok(None),
        }))
    }

    fn task(&self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<StartRedrive, Box<dyn Error>> {
        let queue = Some(queue(need(args, "a queue")?));
        let mut ids = Vec::new();
        while let Some(name) = args.next_pos() {
            ids.push(self.message(name)?.origin.into());
        }
        let reason = args.take_key("reason").map(|reason| match reason {
            "attempts" => Ok(DeadReason::Attempts),
            "rejected" => Ok(DeadReason::Rejected),
            "expired" => Ok(DeadReason::Expired),
            "group" => Ok(DeadReason::Group),
            other => Err(format!("no reason {other:?}")),
        });
        let shop = args.take_key("shop").map(|shop| ("shop".to_owned(), shop.to_owned()));
        let filter = DeadLetterFilter {
            reasons: reason.transpose()?.map(i32::from).into_iter().collect(),
            code: args.take_key("code").unwrap_or_default().into(),
            tags: BTreeMap::from_iter(shop),
            dead_until_ms: args.take_key("until").map(moment).transpose()?.unwrap_or_default(),
            key: args.take_key("key").map(str::to_owned),
            dead_from_ms: args.take_key("from").map(moment).transpose()?.unwrap_or_default(),
            ids,
            group: args.take_key("group").unwrap_or_default().into(),
            source: args.take_key("source").unwrap_or_default().into(),
        };
        let mut number = |name: &str| args.take_key(name).unwrap_or("0").parse::<u32>();
        Ok(StartRedrive {
            queue,
            rate: number("rate")?,
            max: number("max")?.into(),
            up_to: number("up_to")?.into(),
            max_redrives: number("max_redrives")?,
            destination: args.take_key("to").unwrap_or_default().into(),
            discard: name == "discard",
            filter: Some(filter),
            ..StartRedrive::default()
        })
    }

    /// What a redrive would do.
    pub(super) fn dry_run(&self, args: &mut ArgumentConsumer<'_>) -> Said {
        let task = Box::new(self.task("redrive", args)?);
        let Answer::RedriveCount(count) = self.machine.ask(&Query::CountRedrive { task, from: 0 })? else {
            return Err("expected a count".into());
        };
        Ok(match count {
            Ok(count) => format!("{} would go, up to sequence {}{}", count.goes, count.last, say_stayed(&count.stays)),
            Err(rejection) => format!("refused: {}", self.say_rejection(&rejection)),
        })
    }

    pub(super) fn causes(&self, args: &mut ArgumentConsumer<'_>) -> Said {
        let Answer::Causes(Some(causes)) = self.machine.ask(&Query::Causes(queue(need(args, "a queue")?)))? else {
            return Ok("no such queue".into());
        };
        let mut said = String::new();
        let limit = args.take_key("limit").unwrap_or("100").parse()?;
        for cause in causes.iter().take(limit) {
            writeln!(
                said,
                "{} {}: from {}, the last at {}, such as {} from {}, worker {:?}, text {:?}",
                cause.count,
                cause.code,
                at(cause.first_at.0),
                at(cause.last_at.0),
                cause.example.map(|id| self.name(id)).unwrap_or_default(),
                short(&cause.source),
                cause.worker,
                cause.text
            )?;
        }
        if causes.len() > limit {
            writeln!(said, "{} causes in all, the last is {}", causes.len(), causes[causes.len() - 1].code)?;
        }
        Ok(if said.is_empty() { "nothing".into() } else { said })
    }

    pub(super) fn redrives(&self, args: &mut ArgumentConsumer<'_>) -> Said {
        let name = queue(need(args, "a queue")?);
        let query = Query::Redrives {
            namespace: name.namespace,
            queue: Some(name.name).filter(|name| name != "all"),
            after: Bytes::new(),
            limit: 100,
        };
        let Answer::Redrives(page) = self.machine.ask(&query)? else { return Err("expected redrives".into()) };
        let mut said = String::new();
        for redrive in &page.redrives {
            let state = match redrive.state {
                RedriveState::Running => "running".into(),
                RedriveState::Completed => format!("completed at {}", at(redrive.ended_at.unwrap_or_default().0)),
                RedriveState::Cancelled => format!("cancelled at {}", at(redrive.ended_at.unwrap_or_default().0)),
            };
            let waits = redrive.waits_for.as_ref().map(|queue| format!(", waits for {}", short(queue)));
            let queue = redrive.task.queue.clone().unwrap_or_default();
            writeln!(
                said,
                "redrive {} of {}: {} done{}, {state}{}",
                redrive.number,
                short(&queue),
                redrive.done,
                say_stayed(&redrive.stayed),
                waits.unwrap_or_default()
            )?;
        }
        Ok(if said.is_empty() { "nothing".into() } else { said })
    }
}

fn say_stayed(stayed: &Stayed) -> String {
    let counts = [
        (stayed.leased, "leased"),
        (stayed.queue_missing, "without a queue"),
        (stayed.queue_closed, "of a closed queue"),
        (stayed.superseded, "superseded"),
        (stayed.redriven_too_often, "redriven too often"),
        (stayed.group_failed, "whose group failed again"),
        (stayed.too_large, "too large"),
    ];
    counts.iter().filter(|(count, _)| *count > 0).map(|(count, why)| format!(", {count} {why}")).collect()
}
