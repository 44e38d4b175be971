//! What an inbox knows of one step, and what follows from it. `docs/reference/inbox.md` draws the states.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

/// What an inbox knows of one step of one saga.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// What is known.
    pub state: State,
    /// How many attempts have begun: calls and undos together. It never goes down.
    pub epoch: u64,
    /// When the record changed last.
    pub changed_at: SystemTime,
}

/// What is known of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// A call began. It may have had an effect.
    Begun {
        /// Whether an earlier call had begun too, and did not end.
        repeated: bool,
    },
    /// The call ended, and certainly had no effect.
    Failed,
    /// The call took effect.
    Done {
        /// What the worker told the saga.
        result: Bytes,
    },
    /// An undo has begun. From now on, all calls are refused.
    Undoing {
        /// Since when.
        since: SystemTime,
        /// The result of the call that is undone. `None`: it may have had no effect.
        result: Option<Bytes>,
    },
    /// There is nothing more to undo. All calls are refused.
    Undone,
}

/// Whether a call may be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::saga) enum Begun {
    /// Make it, under this epoch.
    Call { epoch: u64 },
    /// It was made before, with this result.
    Before { result: Bytes },
    /// Refuse it: the step is undone.
    Undone,
}

/// What there is to undo.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::saga) enum ToUndo {
    /// Nothing.
    Nothing,
    /// A call that took effect, with this result.
    Call { epoch: u64, result: Bytes },
    /// A call that may have had no effect, or may still take effect. Calls have been refused for this long.
    InDoubt { epoch: u64, refused_for: Duration },
}

/// The epoch of the next attempt. It is at least `least`, the receive count of the message.
fn next_epoch(record: Option<&Record>, least: u32) -> u64 {
    record.map_or(0, |record| record.epoch).saturating_add(1).max(least.into())
}

/// A worker wants to make the call of the step.
pub(in crate::saga) fn begin(record: Option<Record>, receive_count: u32, now: SystemTime) -> (Record, Begun) {
    let epoch = next_epoch(record.as_ref(), receive_count);
    let repeated = match record {
        None => false,
        Some(record) => match record.state {
            State::Failed => false,
            State::Begun { .. } => true,
            State::Done { ref result } => {
                let result = result.clone();
                return (record, Begun::Before { result });
            }
            State::Undoing { .. } | State::Undone => return (record, Begun::Undone),
        },
    };
    (Record { state: State::Begun { repeated }, epoch, changed_at: now }, Begun::Call { epoch })
}

/// A call took effect. Returns the result to tell the saga: that of the first call that ended, if several were made. `None`:
/// the step is being undone, or is undone.
pub(in crate::saga) fn succeed(record: Option<Record>, result: Bytes, now: SystemTime) -> (Record, Option<Bytes>) {
    let done = |epoch| {
        let state = State::Done { result: result.clone() };
        (Record { state, epoch, changed_at: now }, Some(result.clone()))
    };
    let Some(record) = record else { return done(1) };
    match record.state {
        State::Begun { .. } | State::Failed => done(record.epoch),
        State::Done { result: ref first } => {
            let first = first.clone();
            (record, Some(first))
        }
        // Now it is known that there is something to undo.
        State::Undoing { since, result: None } => {
            let state = State::Undoing { since, result: Some(result) };
            (Record { state, changed_at: now, ..record }, None)
        }
        State::Undoing { result: Some(_), .. } | State::Undone => (record, None),
    }
}

/// The call with this epoch ended, and certainly had no effect. An earlier one may have had one all the same.
pub(in crate::saga) fn fail(record: Option<Record>, epoch: u64, now: SystemTime) -> (Record, ()) {
    let failed = Record { state: State::Failed, epoch, changed_at: now };
    match record {
        None => (failed, ()),
        Some(record) => match record.state {
            State::Begun { repeated: false } if record.epoch == epoch => (failed, ()),
            State::Begun { .. } | State::Failed | State::Done { .. } | State::Undoing { .. } | State::Undone => {
                (record, ())
            }
        },
    }
}

/// The record that an undo goes by. That of a saga which `started_at` long ago may have been pruned, so none is no proof there.
pub(in crate::saga) fn or_pruned(
    record: Option<Record>,
    started_at: Option<SystemTime>,
    now: SystemTime,
) -> Option<Record> {
    let is_old = started_at.and_then(|at| now.duration_since(at).ok()).is_some_and(|age| age > LONGEST_KEPT);
    record.or(is_old.then_some(Record { state: State::Begun { repeated: true }, epoch: 0, changed_at: now }))
}

/// The record that an undo goes by if its step may have used another inbox. One that is missing or has failed is no proof then, and
/// gives way to the `assumed` state.
pub(in crate::saga) fn or_assumed(record: Option<Record>, assumed: Option<State>, now: SystemTime) -> Option<Record> {
    match assumed {
        Some(state) if record.as_ref().is_none_or(|record| record.state == State::Failed) => {
            Some(Record { state, epoch: record.map_or(0, |record| record.epoch), changed_at: now })
        }
        Some(_) | None => record,
    }
}

/// A worker wants to undo the step. What this inbox does not know was not done by its participant: nothing is to be undone, and
/// a late call must find that out.
pub(in crate::saga) fn begin_undo(record: Option<Record>, receive_count: u32, now: SystemTime) -> (Record, ToUndo) {
    let epoch = next_epoch(record.as_ref(), receive_count);
    let (since, result) = match record.map(|record| record.state) {
        None | Some(State::Failed | State::Undone) => {
            return (Record { state: State::Undone, epoch, changed_at: now }, ToUndo::Nothing);
        }
        Some(State::Begun { .. }) => (now, None),
        Some(State::Done { result }) => (now, Some(result)),
        Some(State::Undoing { since, result }) => (since, result),
    };
    let to_undo = match &result {
        Some(result) => ToUndo::Call { epoch, result: result.clone() },
        None => ToUndo::InDoubt { epoch, refused_for: now.duration_since(since).unwrap_or_default() },
    };
    (Record { state: State::Undoing { since, result }, epoch, changed_at: now }, to_undo)
}

/// Reads the state for a check. An inbox must store some record, so a missing one becomes `Failed`, which means the same.
pub(in crate::saga) fn check(record: Option<Record>, now: SystemTime) -> (Record, State) {
    let record = record.unwrap_or(Record { state: State::Failed, epoch: 0, changed_at: now });
    let state = record.state.clone();
    (record, state)
}

/// Whether there is still something to undo. This changes nothing, but locks the record where records can be locked.
#[cfg(feature = "postgres")]
pub(in crate::saga) fn is_undoing(record: Option<Record>, now: SystemTime) -> (Record, bool) {
    let record = record.unwrap_or(Record { state: State::Undone, epoch: 1, changed_at: now });
    let undoing = matches!(record.state, State::Undoing { .. });
    (record, undoing)
}

/// There is nothing more to undo.
pub(in crate::saga) fn end_undo(record: Option<Record>, now: SystemTime) -> (Record, ()) {
    let epoch = record.map_or(1, |record| record.epoch);
    (Record { state: State::Undone, epoch, changed_at: now }, ())
}

impl Record {
    /// Whether the record may be forgotten. One that has not ended is kept for longer: its undo may still come.
    pub(super) fn is_old(&self, keep: Duration, now: SystemTime) -> bool {
        let keep = match self.state {
            State::Failed | State::Done { .. } | State::Undone => keep,
            State::Begun { .. } | State::Undoing { .. } => keep.max(LONGEST_KEPT),
        };
        now.duration_since(self.changed_at).is_ok_and(|age| age > keep)
    }

    /// The result that the record holds, in bytes.
    pub(super) fn result_len(&self) -> usize {
        match &self.state {
            State::Done { result } | State::Undoing { result: Some(result), .. } => result.len(),
            State::Begun { .. } | State::Failed | State::Undoing { result: None, .. } | State::Undone => 0,
        }
    }
}

/// How long PostgreSQL keeps a record, and any inbox that of a call which did not end: a month longer than a saga's longest deadline.
pub(super) const LONGEST_KEPT: Duration = Duration::from_secs(400 * 24 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    fn at(seconds: u64) -> SystemTime {
        NOW + Duration::from_secs(seconds)
    }

    fn record(state: State) -> Option<Record> {
        Some(Record { state, epoch: 4, changed_at: NOW })
    }

    fn done() -> State {
        State::Done { result: "held".into() }
    }

    #[test]
    fn a_call_is_made_once_and_never_after_its_undo() {
        assert_eq!(begin(None, 1, NOW).1, Begun::Call { epoch: 1 });
        assert_eq!(begin(None, 3, NOW).1, Begun::Call { epoch: 3 }, "at least the receive count");
        assert_eq!(begin(record(State::Failed), 1, NOW).1, Begun::Call { epoch: 5 });
        let (again, begun) = begin(record(State::Begun { repeated: false }), 1, NOW);
        assert_eq!((again.state, begun), (State::Begun { repeated: true }, Begun::Call { epoch: 5 }));
        assert_eq!(begin(record(done()), 9, NOW).1, Begun::Before { result: "held".into() });
        let undoing = State::Undoing { since: NOW, result: None };
        for state in [undoing, State::Undone] {
            let (kept, begun) = begin(record(state.clone()), 9, NOW);
            assert_eq!((kept.state, begun), (state, Begun::Undone));
        }
    }

    #[test]
    fn only_a_single_call_can_have_certainly_no_effect() {
        assert_eq!(fail(record(State::Begun { repeated: false }), 4, NOW).0.state, State::Failed);
        for state in [State::Begun { repeated: true }, done(), State::Undone] {
            assert_eq!(fail(record(state.clone()), 4, NOW).0.state, state);
        }
        let late = fail(record(State::Begun { repeated: false }), 3, NOW);
        assert_eq!(late.0.state, State::Begun { repeated: false }, "another call runs");
    }

    #[test]
    fn the_first_result_counts() {
        let result = |state| succeed(record(state), "second".into(), NOW);
        assert_eq!(result(done()).1, Some("held".into()));
        assert_eq!(result(State::Begun { repeated: true }).1, Some("second".into()));
        assert_eq!(result(State::Undone), (record(State::Undone).expect("a record"), None));
        let (told, none) = result(State::Undoing { since: NOW, result: None });
        assert_eq!((told.state, none), (State::Undoing { since: NOW, result: Some("second".into()) }, None));
    }

    #[test]
    fn an_undo_of_what_never_happened_is_recorded() {
        for before in [None, record(State::Failed)] {
            let (after, nothing) = begin_undo(before, 1, NOW);
            assert_eq!((&after.state, nothing), (&State::Undone, ToUndo::Nothing));
            assert_eq!(begin(Some(after), 1, NOW).1, Begun::Undone);
        }
    }

    #[test]
    fn an_undo_whose_record_may_have_been_pruned_is_in_doubt() {
        let undo = |started_at, now| begin_undo(or_pruned(None, started_at, now), 1, now).1;
        let late = NOW + LONGEST_KEPT + Duration::from_secs(1);
        assert_eq!(undo(Some(NOW), late), ToUndo::InDoubt { epoch: 1, refused_for: Duration::ZERO });
        assert_eq!([undo(Some(NOW), NOW + LONGEST_KEPT), undo(None, late)], [ToUndo::Nothing, ToUndo::Nothing]);
    }

    #[test]
    fn only_a_record_that_is_missing_or_has_failed_gives_way_to_an_assumed_state() {
        let undo = |record| begin_undo(or_assumed(record, Some(State::Done { result: "told".into() }), NOW), 1, NOW).1;
        assert_eq!(undo(None), ToUndo::Call { epoch: 1, result: "told".into() });
        assert_eq!(undo(record(State::Failed)), ToUndo::Call { epoch: 5, result: "told".into() });
        assert_eq!(undo(record(done())), ToUndo::Call { epoch: 5, result: "held".into() });
        assert_eq!(undo(record(State::Undone)), ToUndo::Nothing);
        assert_eq!(or_assumed(record(State::Failed), None, NOW), record(State::Failed));
    }

    #[test]
    fn the_undo_of_a_call_gets_its_result() {
        let (undoing, to_undo) = begin_undo(record(done()), 1, NOW);
        assert_eq!(to_undo, ToUndo::Call { epoch: 5, result: "held".into() });
        let (_, again) = begin_undo(Some(undoing), 9, NOW);
        assert_eq!(again, ToUndo::Call { epoch: 9, result: "held".into() });
    }

    #[test]
    fn doubt_lasts_from_the_first_undo_on() {
        let (first, in_doubt) = begin_undo(record(State::Begun { repeated: false }), 1, at(10));
        assert_eq!(in_doubt, ToUndo::InDoubt { epoch: 5, refused_for: Duration::ZERO });
        let (second, in_doubt) = begin_undo(Some(first), 2, at(40));
        assert_eq!(in_doubt, ToUndo::InDoubt { epoch: 6, refused_for: Duration::from_secs(30) });
        assert_eq!(end_undo(Some(second), at(41)).0.state, State::Undone);
    }

    #[test]
    fn what_did_not_end_is_kept_for_longer() {
        let month = Duration::from_secs(30 * 24 * 3_600);
        let later = NOW + month + Duration::from_secs(1);
        for (state, old) in [(done(), true), (State::Undone, true), (State::Begun { repeated: false }, false)] {
            let record = Record { state, epoch: 1, changed_at: NOW };
            assert_eq!(record.is_old(month, later), old, "{record:?}");
            assert!(!record.is_old(month, NOW + month));
        }
    }
}
