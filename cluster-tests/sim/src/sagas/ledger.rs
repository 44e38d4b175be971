//! What the participants remember of their work. It outlives their crashes, as a database would. With its help they keep the
//! contract of participants: see `client/src/saga/contract.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::planted::{Bug, is_planted};

/// A call takes effect within this time, or never.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// A step of a saga: the saga's id, and the name of the step.
pub type Of = (String, String);

/// What is known of one step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// Whether its effect is in force.
    pub in_force: bool,
    /// How often its effect came into force.
    pub times: u32,
    /// Whether an undo has come. From then on, calls are refused.
    pub barred: bool,
    /// Whether the cluster has confirmed an ack of the step.
    pub acked: bool,
    /// Whether the cluster has confirmed an ack of its undo.
    pub undo_acked: bool,
    /// Whether a worker got the message of the step.
    pub received: bool,
    /// Whether the cluster has confirmed a rejection that vouches for all attempts.
    pub vouched: bool,
    /// Whether the other side has declined its key. From then on, no call takes effect.
    declined: bool,
    /// Calls that have begun and not ended.
    open: u32,
    /// When the last of them can have no effect any more.
    open_until: Duration,
}

/// Whether a call may be made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begun {
    /// Make it.
    Call,
    /// It took effect before.
    Before,
    /// Refuse it: an undo has come.
    Refused,
}

/// What there is to undo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ToUndo {
    /// Nothing.
    Nothing,
    /// A call that took effect.
    Effect,
    /// A call may still take effect for this long.
    Wait(Duration),
}

/// The ledger of all participants. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Ledger(Arc<Mutex<BTreeMap<Of, Page>>>);

impl Ledger {
    /// What is known of a step.
    pub fn page(&self, of: &Of) -> Page {
        self.0.lock().get(of).cloned().unwrap_or_default()
    }

    fn change<T>(&self, of: &Of, change: impl FnOnce(&mut Page) -> T) -> T {
        change(self.0.lock().entry(of.clone()).or_default())
    }

    /// A worker wants to carry out a step.
    pub fn begin(&self, of: &Of, now: Duration) -> Begun {
        self.change(of, |page| {
            page.received = true;
            if page.barred {
                return Begun::Refused;
            }
            if page.in_force {
                return Begun::Before;
            }
            page.open += 1;
            page.open_until = now + TIMEOUT;
            Begun::Call
        })
    }

    /// A call takes effect. The other side knows a call that is made twice by its key. False: it has declined that key.
    pub fn take_effect(&self, of: &Of) -> bool {
        self.change(of, |page| {
            page.open -= 1;
            page.times += u32::from(!page.in_force && !page.declined);
            page.in_force = !page.declined;
            page.in_force
        })
    }

    /// A call has ended without an effect, and the other side declines its key for good. False: another call has had one.
    pub fn decline(&self, of: &Of) -> bool {
        self.change(of, |page| {
            page.open -= 1;
            page.declined = page.times == 0;
            page.declined
        })
    }

    /// A call has ended without an effect. Returns whether no other call can have had one.
    pub fn fail(&self, of: &Of) -> bool {
        self.change(of, |page| {
            page.open -= 1;
            page.open == 0 && !page.in_force
        })
    }

    /// A worker wants to undo a step.
    pub fn begin_undo(&self, of: &Of, now: Duration) -> ToUndo {
        self.change(of, |page| {
            page.barred |= page.in_force || !is_planted(Bug::UndoUnrecorded);
            match (page.open_until.saturating_sub(now), page.in_force) {
                (left, _) if page.open > 0 && !left.is_zero() => ToUndo::Wait(left),
                (_, true) => ToUndo::Effect,
                (_, false) => ToUndo::Nothing,
            }
        })
    }

    /// The effect of a step is taken back.
    pub fn undo(&self, of: &Of) {
        self.change(of, |page| page.in_force = false);
    }

    /// The cluster has confirmed an ack.
    pub fn acked(&self, of: &Of, undo: bool) {
        self.change(of, |page| if undo { page.undo_acked = true } else { page.acked = true });
    }

    /// The cluster has confirmed a rejection that vouches for all attempts.
    pub fn vouched(&self, of: &Of) {
        self.change(of, |page| page.vouched = true);
    }

    /// How many steps took effect, and how many of these effects are no more in force.
    pub fn totals(&self) -> (u64, u64) {
        let pages = self.0.lock();
        let took_effect = pages.values().filter(|page| page.times > 0);
        (took_effect.clone().count() as u64, took_effect.filter(|page| !page.in_force).count() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pay() -> Of {
        ("o-1".to_owned(), "pay".to_owned())
    }

    #[test]
    fn an_undo_that_comes_first_bars_the_call() {
        let ledger = Ledger::default();
        assert_eq!(ledger.begin_undo(&pay(), Duration::ZERO), ToUndo::Nothing);
        assert_eq!(ledger.begin(&pay(), Duration::ZERO), Begun::Refused);
    }

    #[test]
    fn an_undo_waits_until_an_open_call_is_over() {
        let ledger = Ledger::default();
        assert_eq!(ledger.begin(&pay(), Duration::ZERO), Begun::Call);
        assert_eq!(ledger.begin_undo(&pay(), TIMEOUT / 4), ToUndo::Wait(TIMEOUT * 3 / 4));
        ledger.take_effect(&pay());
        assert_eq!(ledger.begin_undo(&pay(), TIMEOUT / 2), ToUndo::Effect);
        ledger.undo(&pay());
        assert_eq!(ledger.begin_undo(&pay(), TIMEOUT / 2), ToUndo::Nothing);
        assert_eq!(ledger.totals(), (1, 1));
    }

    #[test]
    fn a_key_is_declined_for_all_its_calls_or_for_none() {
        for is_declined_first in [true, false] {
            let ledger = Ledger::default();
            assert_eq!([(); 2].map(|()| ledger.begin(&pay(), Duration::ZERO)), [Begun::Call; 2]);
            let calls = [Ledger::decline, Ledger::take_effect];
            let first = usize::from(!is_declined_first);
            assert!(calls[first](&ledger, &pay()) && !calls[1 - first](&ledger, &pay()));
            assert_eq!(ledger.page(&pay()).in_force, !is_declined_first);
        }
    }

    #[test]
    fn a_repeated_call_has_one_effect() {
        let ledger = Ledger::default();
        assert_eq!([ledger.begin(&pay(), Duration::ZERO), ledger.begin(&pay(), Duration::ZERO)], [Begun::Call; 2]);
        assert!(!ledger.fail(&pay()), "the other call may still take effect");
        ledger.take_effect(&pay());
        assert_eq!(ledger.begin(&pay(), Duration::ZERO), Begun::Before);
        assert_eq!(ledger.page(&pay()).times, 1);
    }
}
