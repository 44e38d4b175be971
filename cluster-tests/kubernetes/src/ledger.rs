//! What senders were told and what workers got, and what must be true of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest that a send may take while pods are drained or restarted in turn.
const LONGEST_SEND: Duration = Duration::from_secs(2);

/// Messages go by their bodies, which are unique.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The id of each acknowledged message that must be delivered.
    owed: BTreeMap<String, String>,
    /// The ids that each message was delivered under.
    delivered: BTreeMap<String, BTreeSet<String>>,
    /// While this is set, an acknowledged message may be lost: it is newer than the backup that will be restored.
    pub(crate) is_after_backup: bool,
    figures: Figures,
}

/// What a step came to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Figures {
    pub(crate) acknowledged: u64,
    /// The errors of sends.
    pub(crate) failed: Vec<String>,
    /// The time of the slowest send, and its message.
    pub(crate) longest: (Duration, String),
    /// Messages that were acknowledged, and not delivered under that id.
    pub(crate) lost: Vec<String>,
    /// Messages that were delivered under two ids.
    pub(crate) doubled: Vec<String>,
}

impl Ledger {
    /// Records a send, with the message's id or the error.
    pub(crate) fn sent(&mut self, body: String, took: Duration, outcome: Result<String, String>) {
        if took > self.figures.longest.0 {
            self.figures.longest = (took, body.clone());
        }
        match outcome {
            Ok(id) => {
                self.figures.acknowledged += 1;
                if !self.is_after_backup {
                    self.owed.insert(body, id);
                }
            }
            Err(error) => self.figures.failed.push(format!("{body}: {error}")),
        }
    }

    pub(crate) fn delivered(&mut self, body: String, id: String) {
        self.delivered.entry(body).or_default().insert(id);
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.figures.acknowledged
    }

    /// Call this when the queues are empty.
    pub(crate) fn audit(&self) -> Figures {
        let lost = self.owed.iter().filter(|(body, id)| self.delivered.get(*body).is_none_or(|ids| !ids.contains(*id)));
        let doubled = self.delivered.iter().filter(|(_, ids)| ids.len() > 1);
        Figures {
            lost: lost.map(|(body, _)| body.clone()).collect(),
            doubled: doubled.map(|(body, _)| body.clone()).collect(),
            ..self.figures.clone()
        }
    }
}

impl Figures {
    /// One line for each broken promise. In a step that `is_seamless`, senders must notice next to nothing.
    pub(crate) fn breaches(&self, is_seamless: bool) -> Vec<String> {
        let some = |what: &str, all: &[String]| all.first().map(|first| format!("{} {what}, first {first}", all.len()));
        let (longest, slowest) = &self.longest;
        let slow = format!("expected no send to take more than {LONGEST_SEND:?}, but {slowest} took {longest:.1?}");
        let breaches = [
            (self.acknowledged == 0).then(|| "no send was acknowledged".to_owned()),
            some("acknowledged messages were lost", &self.lost),
            some("messages were enqueued twice", &self.doubled),
            some("sends failed", &self.failed).filter(|_| is_seamless),
            (is_seamless && *longest > LONGEST_SEND).then_some(slow),
        ];
        breaches.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_finds_what_is_lost_doubled_failed_or_slow() {
        let mut ledger = Ledger::default();
        let breaches = |ledger: &Ledger, is_seamless| ledger.audit().breaches(is_seamless).join("; ");
        assert_eq!(breaches(&ledger, false), "no send was acknowledged");
        ledger.sent("a".into(), LONGEST_SEND, Ok("1".into()));
        assert_eq!(breaches(&ledger, false), "1 acknowledged messages were lost, first a");
        ledger.delivered("a".into(), "1".into());
        ledger.delivered("a".into(), "1".into());
        assert_eq!(breaches(&ledger, true), "");

        ledger.sent("b".into(), LONGEST_SEND + Duration::from_millis(100), Err("unknown".into()));
        assert_eq!(breaches(&ledger, false), "");
        let noticed = "1 sends failed, first b: unknown; expected no send to take more than 2s, but b took 2.1s";
        assert_eq!(breaches(&ledger, true), noticed);

        ledger.is_after_backup = true;
        ledger.sent("c".into(), Duration::ZERO, Ok("3".into()));
        assert_eq!(breaches(&ledger, false), "");
        ledger.delivered("a".into(), "2".into());
        assert_eq!(breaches(&ledger, false), "1 messages were enqueued twice, first a");
    }
}
