//! Dependencies in scripts.

use std::error::Error;
use std::fmt::Write as _;

use goldenscript::ArgumentConsumer;
use ticketrail_core::command::{
    ByHand, Command, DeleteDependency, DependencyRef, DependencySettings, PutDependency, QueueRef, SetBreaker,
};
use ticketrail_core::query::{BreakerState, DeliveryLimit, LimitKind};
use ticketrail_core::{Answer, Query};

use super::{Said, ScriptRunner, queue};
use crate::words::{at, millis, need};

fn named(name: &str) -> DependencyRef {
    let QueueRef { namespace, name } = queue(name);
    DependencyRef { namespace, name }
}

/// `put payment-gateway max_leased=10 rate=5000`, `open payment-gateway reason=…`, `shut payment-gateway`, `forget …`.
pub(super) fn command(name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Option<Command>, Box<dyn Error>> {
    let by = |args: &mut ArgumentConsumer<'_>| ByHand {
        reason: args.take_key("reason").unwrap_or_default().into(),
        author: args.take_key("author").unwrap_or_default().into(),
    };
    Ok(Some(match name {
        "put" => Command::PutDependency(PutDependency {
            dependency: Some(named(need(args, "a dependency")?)),
            settings: Some(DependencySettings {
                max_leased: args.take_key("max_leased").map(str::parse).transpose()?,
                rate_milli: args.take_key("rate").map(str::parse).transpose()?,
                burst: args.take_key("burst").map(str::parse).transpose()?,
                breaker_signals: args.take_key("signals").map(str::parse).transpose()?,
                breaker_window_ms: args.take_key("window").map(millis).transpose()?,
                breaker_pause_ms: args.take_key("pause").map(millis).transpose()?,
                breaker_pause_cap_ms: args.take_key("pause_cap").map(millis).transpose()?,
                breaker_probes: args.take_key("probes").map(str::parse).transpose()?,
            }),
        }),
        "forget" => {
            Command::DeleteDependency(DeleteDependency { dependency: Some(named(need(args, "a dependency")?)) })
        }
        "open" | "shut" => Command::SetBreaker(SetBreaker {
            dependency: Some(named(need(args, "a dependency")?)),
            open: name == "open",
            by: Some(by(args)),
        }),
        _ => return Ok(None),
    }))
}

impl ScriptRunner {
    pub(super) fn dependency(&self, name: &str) -> Said {
        let Answer::Dependencies(found) = self.machine.ask(&Query::Dependency(named(name)))? else {
            return Err("expected a dependency".into());
        };
        let Some(info) = found.into_iter().next() else { return Ok("no such dependency".into()) };
        let mut said = format!("{} leased, {} queues: {}", info.leased, info.queues, info.queue_names.join(", "));
        let breaker = info.breaker;
        let _ = write!(said, "\n{}", say_state(breaker.state));
        if let Some(since) = breaker.since {
            let _ = write!(said, " since {}", at(since.0));
        }
        if let Some(probe_at) = breaker.probe_at {
            let _ = write!(said, ", probes from {}", at(probe_at.0));
        }
        if let Some(cause) = breaker.cause {
            let _ = write!(said, ", last signal {:?} {:?}", cause.code, cause.text);
        }
        if let Some(by) = breaker.by_hand {
            let _ = write!(said, ", by {:?}: {:?}", by.author, by.reason);
        }
        if breaker.opened > 0 {
            let _ = write!(said, ", opened {} times", breaker.opened);
        }
        Ok(said)
    }

    pub(super) fn limits(&self, queue: &QueueRef) -> Said {
        let Answer::Queue(Some(info)) = self.machine.ask(&Query::Queue(queue.clone()))? else {
            return Ok("no such queue".into());
        };
        let mut said = String::new();
        for limit in info.limits {
            let _ = writeln!(said, "{}", say_limit(&limit));
        }
        Ok(if said.is_empty() { "none".into() } else { said })
    }
}

/// A limit, with what is left of it.
pub(super) fn say_limit(limit: &DeliveryLimit) -> String {
    let DeliveryLimit { kind, dependency, free, breaker, since, more_at, .. } = limit;
    let kind = match kind {
        LimitKind::Leases => "leases",
        LimitKind::Rate => "rate",
        LimitKind::Breaker => "breaker",
        LimitKind::Keys => "keys",
    };
    let of = if dependency.is_empty() { "the queue" } else { dependency };
    let mut said = format!("{kind} of {of}: {free} free");
    if let (Some(state), Some(since)) = (breaker, since) {
        let _ = write!(said, ", {} since {}", say_state(*state), at(since.0));
    }
    if let Some(more_at) = more_at.filter(|_| *free == 0) {
        let _ = write!(said, ", more at {}", at(more_at.0));
    }
    said
}

fn say_state(state: BreakerState) -> &'static str {
    match state {
        BreakerState::Closed => "closed",
        BreakerState::Open => "open",
        BreakerState::HalfOpen => "half-open",
    }
}
