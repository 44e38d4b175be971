//! Charges at a payment gateway, and what must hold of them: after each entry of the log, and in the end. Two queues share the
//! gateway as a dependency, dead letters are redriven, and the holder of a singleton keeps a journal.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use ticketrail_core::command::{Command, DependencyRef, QueueRef};
use ticketrail_core::query::{BreakerState, Filter, KeyInfo, KeySelection, MessageState, Stats};
use ticketrail_core::{Answer, MemView, Query, View, answer, limits};
use ticketrail_storage::log::RaftLog;

use crate::log::{Step, walk};

/// The namespace of all of it. A history leaves it out, because it has a dependency.
pub const NAMESPACE: &str = "shop";
/// The dependency, and the leases that it allows.
pub const DEPENDENCY: &str = "gateway";
/// See [`DEPENDENCY`].
pub const MAX_LEASED: u64 = 3;
/// Its queues, and the leases that the second one allows.
pub const QUEUES: [&str; 2] = ["charges", "refunds"];
/// See [`QUEUES`].
pub const MAX_REFUNDS: u64 = 1;
/// The queue of their dead letters.
pub const DEAD: &str = "declined";
/// The queue with the entries of the journal: the holder's epoch, a colon and a number. No client receives them, so all of them are
/// there at the end.
pub const JOURNAL: &str = "journal";

/// Among the counts: how often the breaker has opened by itself.
pub const BREAKER_OPENED: &str = "breaker opened";

/// What the clients saw.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// The charges, and whether the gateway has made them.
    pub charges: BTreeMap<String, bool>,
    /// The entries of the journal whose write was answered.
    pub written: BTreeSet<String>,
    /// Whether all charges were done before the end.
    pub is_done: bool,
}

/// How often things happened that the run is for.
pub type Counts = Vec<(&'static str, u64)>;

/// Judges each entry of a whole log up to `last`. Adds a text for each breach.
pub fn judge_log(log: &impl RaftLog, last: u64, breaches: &mut Vec<String>) -> anyhow::Result<Counts> {
    let (mut limits, mut keys) = (Limits::default(), HeldKeys::default());
    walk(&mut MemView::new(), log, 0, last, |step| {
        limits.look(&step, breaches).and_then(|()| keys.look(&step, breaches))
    })?;
    let mut counts = vec![(BREAKER_OPENED, limits.opened), ("entries with all slots in use", limits.full)];
    // Only the simulation gives the queue keys.
    counts.extend((keys.entries > 0).then_some(("entries with a held key", keys.entries)));
    Ok(counts)
}

/// Judges the state in the end. Adds a text for each breach.
pub fn judge_end(view: &dyn View, seen: &Seen, breaches: &mut Vec<String>) -> anyhow::Result<Counts> {
    if seen.is_done {
        for (id, _) in seen.charges.iter().filter(|(_, is_made)| !**is_made) {
            breaches.push(format!("charge {id} has left its queue, but the gateway never made it"));
        }
        for queue in QUEUES.into_iter().chain([DEAD]) {
            if stats(view, queue)?.map_or(0, |stats| stats.depth()) > 0 {
                breaches.push(format!(
                    "expected queue {queue} to stay empty once all charges were made, but it has messages"
                ));
            }
        }
    }
    let entries = journal(&seen.written, view, breaches)?;
    let redriven = QUEUES.iter().map(|queue| Ok(stats(view, queue)?.map_or(0, |stats| stats.redriven)));
    let redriven = redriven.sum::<anyhow::Result<u64>>()?;
    Ok(vec![("redriven", redriven), ("journal entries", entries)])
}

/// The state of the dependency, from one entry to the next.
#[derive(Default)]
struct Limits {
    /// Whether the breaker was open after the last entry, and the leases at that time.
    open: Option<u64>,
    /// How often it has opened by itself.
    opened: u64,
    /// After how many entries there were as many leases as there may be.
    full: u64,
}

impl Limits {
    fn look(&mut self, step: &Step<'_>, breaches: &mut Vec<String>) -> anyhow::Result<()> {
        let name = DependencyRef { namespace: NAMESPACE.to_owned(), name: DEPENDENCY.to_owned() };
        let answered = answer(step.view, &Query::Dependency(name))?;
        let Answer::Dependencies(found) = answered else { bail!("expected a dependency, but got {answered:?}") };
        let Some(found) = found.into_iter().next() else { return Ok(()) };
        let refunds = stats(step.view, QUEUES[1])?.map_or(0, |stats| stats.leased);
        let at = step.at.index;
        if found.leased > MAX_LEASED || refunds > MAX_REFUNDS {
            breaches.push(format!(
                "expected at most {MAX_LEASED} leases of the dependency and {MAX_REFUNDS} of {}, but entry {at} leaves {} and {refunds}",
                QUEUES[1], found.leased
            ));
        }
        let is_open = found.breaker.state == BreakerState::Open;
        let by_hand = |request: &ticketrail_core::Request| matches!(request.command, Some(Command::SetBreaker(_)));
        // An entry that closes it and opens it again may lease messages in between.
        if let Some(before) = self.open
            && is_open
            && found.leased > before
            && !step.entry.requests.iter().any(by_hand)
        {
            let leased = found.leased;
            breaches.push(format!(
                "expected no lease while the breaker is open, but entry {at} raises them from {before} to {leased}"
            ));
        }
        self.open = is_open.then_some(found.leased);
        self.opened = found.breaker.opened;
        self.full += u64::from(found.leased == MAX_LEASED);
        Ok(())
    }
}

/// The keys of the first queue that are held or paused until a time, from one entry to the next.
#[derive(Default)]
struct HeldKeys {
    /// That time, and their leases after the last entry.
    held: BTreeMap<String, (u64, u64)>,
    /// After how many entries there was such a key.
    entries: u64,
}

impl HeldKeys {
    fn look(&mut self, step: &Step<'_>, breaches: &mut Vec<String>) -> anyhow::Result<()> {
        let queue = QueueRef { namespace: NAMESPACE.to_owned(), name: QUEUES[0].to_owned() };
        let query = Query::Keys { queue, which: KeySelection::ByDepth, limit: limits::PAGE };
        let Answer::Keys(Some(page)) = answer(step.view, &query)? else { return Ok(()) };
        let Answer::Clock(clock) = answer(step.view, &Query::Clock)? else { bail!("expected the clocks") };
        let held = |key: KeyInfo| Some((key.key, (key.hold?.more_at?.0, key.leased)));
        let before = std::mem::replace(&mut self.held, page.keys.into_iter().filter_map(held).collect());
        for (key, (until, leased)) in before.into_iter().filter(|(_, (until, _))| clock.cluster.0 < *until) {
            let after = self.held.get(&key);
            if after.is_none_or(|(_, now_leased)| *now_leased > leased) {
                let at = step.at.index;
                breaches
                    .push(format!("expected {key} to get no lease before {until}, but entry {at} leaves {after:?}"));
            }
        }
        self.entries += u64::from(!self.held.is_empty());
        Ok(())
    }
}

/// Checks the journal: each entry once, all that were answered, epochs in order. Returns the number of entries.
fn journal(written: &BTreeSet<String>, view: &dyn View, breaches: &mut Vec<String>) -> anyhow::Result<u64> {
    let mut entries: BTreeMap<String, u64> = BTreeMap::new();
    let (mut newest, mut after) = (0u64, bytes::Bytes::new());
    loop {
        let (queue, state, filter) = (name(JOURNAL), MessageState::Ready, Filter::default());
        let answered = answer(view, &Query::Peek { queue, state, after, limit: limits::PAGE, filter })?;
        let Answer::Messages(page) = answered else { bail!("expected messages, but got {answered:?}") };
        let Some(page) = page else { break };
        for message in page.messages {
            let entry = String::from_utf8_lossy(&message.content.body).into_owned();
            let epoch = entry.split(':').next().and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
            if epoch < newest {
                breaches
                    .push(format!("expected no entry of an earlier holder after epoch {newest}, but found {entry}"));
            }
            newest = newest.max(epoch);
            *entries.entry(entry).or_default() += 1;
        }
        if page.next.is_empty() {
            break;
        }
        after = page.next;
    }
    breaches.extend(
        entries
            .iter()
            .filter(|(_, count)| **count > 1)
            .map(|(entry, _)| format!("journal entry {entry} is there twice")),
    );
    let lost = written.iter().filter(|entry| !entries.contains_key(*entry));
    breaches.extend(lost.map(|entry| format!("journal entry {entry} was acknowledged, but is lost")));
    Ok(entries.len() as u64)
}

fn stats(view: &dyn View, queue: &str) -> anyhow::Result<Option<Stats>> {
    let answered = answer(view, &Query::Queue(name(queue)))?;
    let Answer::Queue(queue) = answered else { bail!("expected a queue, but got {answered:?}") };
    Ok(queue.map(|queue| queue.stats))
}

fn name(queue: &str) -> QueueRef {
    QueueRef { namespace: NAMESPACE.to_owned(), name: queue.to_owned() }
}
