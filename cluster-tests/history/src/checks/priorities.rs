//! Priorities: what is delivered has the highest priority of all that is ready in its queue. Looked at in the log: by what
//! was ready for certain, being enqueued or given back without a delay and without a group.
//!
//! A key may be held, so its messages go before only the lower priorities of that key. Older messages go before all lower ones.

use std::collections::BTreeMap;

use super::{After, Applying, Check, Findings};
use crate::case::Case;
use crate::fast::FastMap;
use crate::fates::{Event, Fate};

/// What is ready for certain in a queue: by priority and sequence, when it expires.
type Ready = BTreeMap<(u8, u64), u64>;

#[derive(Default)]
pub(super) struct Priorities {
    /// By queue and key.
    ready: FastMap<(u64, Option<u32>), Ready>,
}

impl Check for Priorities {
    fn name(&self) -> &'static str {
        "priorities: the highest that is ready comes first"
    }

    fn applied(&mut self, at: &Applying<'_>, out: &mut Findings) {
        let (cp, now) = (at.line.cp, at.line.ts);
        for turn in at.turns {
            let priority = turn.id.priority;
            let none = |fate: &Fate| fate.group.is_none();
            match (&turn.event, turn.was) {
                (Event::Came { fate, .. }, _) if fate.prompt && none(fate) => self.add(at, priority, fate),
                (Event::Back { waits: false }, Some(was)) if none(&was) => self.add(at, priority, &was),
                (Event::Leased | Event::Taken, Some(was)) => {
                    self.remove(priority, &was);
                    let highest = self.highest(was.queue, None, now).max(self.highest(was.queue, was.key, now));
                    out.expect(highest.is_none_or(|(highest, _)| highest <= priority), || {
                        let (highest, seq) = highest.unwrap_or_default();
                        format!(
                            "at position {cp}: message {} of priority {priority} is delivered, while message {seq} of its queue with priority {highest} was ready",
                            turn.id
                        )
                    });
                }
                (Event::Moved { waits: true } | Event::Ended(_) | Event::Died { .. } | Event::Left, Some(was)) => {
                    self.remove(priority, &was);
                }
                (Event::Swept { queue, .. }, _) => {
                    self.ready.retain(|(other, _), _| other != queue);
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, _: &Case, _: &After<'_>, _: &mut Findings) {}
}

impl Priorities {
    fn add(&mut self, at: &Applying<'_>, priority: u8, fate: &Fate) {
        // Any other may have joined the empty key.
        if fate.key.is_some() || !at.fates.has_had_keys(fate.queue) {
            self.ready.entry((fate.queue, fate.key)).or_default().insert((priority, fate.seq), fate.expires);
        }
    }

    fn remove(&mut self, priority: u8, fate: &Fate) {
        if let Some(ready) = self.ready.get_mut(&(fate.queue, fate.key)) {
            ready.remove(&(priority, fate.seq));
        }
    }

    /// The highest priority that is ready for certain, and the sequence of a message that has it.
    fn highest(&mut self, queue: u64, key: Option<u32>, now: u64) -> Option<(u8, u64)> {
        let ready = self.ready.get_mut(&(queue, key))?;
        loop {
            let last = ready.last_entry()?;
            if *last.get() == 0 || now < *last.get() {
                return Some(*last.key());
            }
            // What has expired may have been ended by a tick: it is passed over for good.
            last.remove();
        }
    }
}
