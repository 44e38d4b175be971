//! Compares how a saga ended with what its partners were asked to do.

use ticketrail_client::saga::Phase;

use super::ledger::{Deed, What};
use super::shape::{DONE, Kind, Shape, Stage, UNDONE};

/// How a saga must end, from what its client was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// All steps are done.
    Done,
    /// What was done is undone.
    Undone,
    /// It was cancelled before its start, so nothing was ever done.
    Never,
}

/// What is wrong with a saga; empty: nothing. `seen`: its phase and status. `deeds`: what its partners were asked for, in the
/// order in which they were.
pub(super) fn judge(shape: &Shape, end: End, seen: Option<(Phase, &str)>, deeds: &[&Deed]) -> Vec<String> {
    let mut wrong = Vec::from_iter(ended_otherwise(end, seen));
    if end == End::Never && !deeds.is_empty() {
        wrong.push("expected nothing to be done: it was cancelled before its start".to_owned());
    }
    for stage in shape.stages.iter().filter(|stage| stage.has_worker()) {
        let own = Own::of(stage.name, deeds);
        let undoes = end == End::Undone && stage.kind == Kind::Undoable;
        let may_be_done = end == End::Done || !shape.is_final(stage);
        let checks = [
            (own.done.is_none() && end == End::Done, "is not done"),
            (own.done.is_some() && !may_be_done, "is done although the saga is undone"),
            (own.done.is_some() && own.undone.is_none() && undoes, "is done and was not undone"),
            (own.undone.is_some() && !undoes, "was undone and must not be"),
            (own.undone.is_some() && own.done.is_none(), "was undone and never done"),
            (own.revived, "was asked for after its undo"),
            (own.repeated, "was asked for again after its end was noted"),
        ];
        wrong.extend(checks.iter().filter(|(is, _)| *is).map(|(_, what)| format!("{} {what}", stage.name)));
        for before in stage.after.iter().filter_map(|name| workers(shape, name)).flatten() {
            let earlier = Own::of(before.name, deeds);
            if own.done.is_some() && (earlier.done.is_none() || earlier.done > own.done) {
                wrong.push(format!("{} was done before {}", stage.name, before.name));
            }
            if earlier.undone.is_some() && own.undone.is_some() && earlier.undone < own.undone {
                wrong.push(format!("{} was undone before {}", before.name, stage.name));
            }
        }
    }
    wrong
}

/// What is wrong with the phase and the status of a saga, if anything.
pub(super) fn ended_otherwise(end: End, seen: Option<(Phase, &str)>) -> Option<String> {
    let expected = match end {
        End::Done => (Phase::Completed, DONE),
        End::Undone | End::Never => (Phase::Compensated, UNDONE),
    };
    (seen != Some(expected)).then(|| format!("expected it to end as {expected:?}, but it is {seen:?}"))
}

/// The step with this name, or those before it if no worker does it.
fn workers<'a>(shape: &'a Shape, name: &str) -> Option<Vec<&'a Stage>> {
    let stage = shape.stage(name)?;
    if stage.has_worker() {
        return Some(vec![stage]);
    }
    Some(stage.after.iter().filter_map(|name| shape.stage(name)).collect())
}

/// What happened to one step.
#[derive(Default)]
pub(super) struct Own {
    /// The place in the ledger where the partner did it first.
    pub(super) done: Option<usize>,
    pub(super) undone: Option<usize>,
    /// Whether a worker asked for it after it was undone.
    pub(super) revived: bool,
    /// Whether a worker asked again for what it had noted.
    pub(super) repeated: bool,
}

impl Own {
    pub(super) fn is_in_force(&self) -> bool {
        self.done.is_some() && self.undone.is_none()
    }

    pub(super) fn of(step: &str, deeds: &[&Deed]) -> Self {
        let mut own = Self::default();
        // Whether the end of the step, and that of its undo, are noted.
        let mut noted = [false; 2];
        for (at, deed) in deeds.iter().enumerate().filter(|(_, deed)| deed.step == step) {
            let noted = &mut noted[usize::from(deed.undo)];
            match deed.what {
                What::Asked => {
                    own.repeated |= *noted;
                    own.revived |= !deed.undo && own.undone.is_some();
                }
                What::Did => {
                    let first = if deed.undo { &mut own.undone } else { &mut own.done };
                    *first = first.or(Some(at));
                }
                What::Noted => *noted = true,
            }
        }
        own
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Deeds like `pay`, `-pay` (its undo) and `pay?` (whose answer the worker did not note).
    pub(in crate::sagas) fn deeds(definition: &str, words: &str) -> Vec<Deed> {
        let mut all = Vec::new();
        for word in words.split_whitespace() {
            let deed = Deed {
                definition: definition.into(),
                id: "1".into(),
                step: word.trim_matches(['-', '?']).into(),
                undo: word.starts_with('-'),
                what: What::Asked,
            };
            all.extend([deed.clone(), Deed { what: What::Did, ..deed.clone() }]);
            all.extend((!word.ends_with('?')).then_some(Deed { what: What::Noted, ..deed }));
        }
        all
    }

    pub(in crate::sagas) fn seen(end: End) -> (Phase, &'static str) {
        if end == End::Done { (Phase::Completed, DONE) } else { (Phase::Compensated, UNDONE) }
    }

    fn wrong(shape: u64, end: End, words: &str) -> String {
        let all = deeds(Shape::of(shape).name, words);
        judge(Shape::of(shape), end, Some(seen(end)), &all.iter().collect::<Vec<_>>()).join("; ")
    }

    #[test]
    fn what_is_right_passes() {
        for (shape, end, deeds) in [
            (0, End::Done, "reserve pay courier accept notify"),
            (0, End::Done, "reserve? reserve pay courier accept notify"),
            (0, End::Undone, "reserve pay -pay -reserve"),
            (0, End::Undone, ""),
            (1, End::Undone, "flight hotel car -hotel -flight"),
            (2, End::Done, "pick label pack hand-over tell"),
            (2, End::Undone, "pick label pack -label -pack -pick"),
            (2, End::Never, ""),
        ] {
            assert_eq!(wrong(shape, end, deeds), "", "{deeds}");
        }
    }

    #[test]
    fn each_broken_rule_is_named() {
        for (shape, end, deeds, part) in [
            (0, End::Done, "reserve pay accept notify", "courier is not done"),
            (0, End::Done, "reserve pay courier accept notify -courier", "courier was undone and must not be"),
            (0, End::Done, "reserve pay pay courier accept notify", "pay was asked for again"),
            (0, End::Done, "reserve courier pay accept notify", "courier was done before pay"),
            (0, End::Done, "reserve pay courier notify accept", "notify was done before accept"),
            (0, End::Undone, "reserve pay -pay", "reserve is done and was not undone"),
            (0, End::Undone, "reserve pay -reserve -pay", "reserve was undone before pay"),
            (0, End::Undone, "reserve -reserve reserve", "reserve was asked for after its undo"),
            (0, End::Undone, "reserve -pay -reserve", "pay was undone and never done"),
            (2, End::Undone, "pick pack label hand-over -label -pack -pick", "hand-over is done although"),
            (2, End::Never, "pick -pick", "expected nothing to be done"),
        ] {
            let wrong = wrong(shape, end, deeds);
            assert!(wrong.contains(part), "{deeds}: {wrong}");
        }
    }

    #[test]
    fn an_end_that_was_not_promised_is_wrong() {
        let wrong = judge(Shape::of(1), End::Never, Some((Phase::Running, "")), &[]);
        assert!(wrong[0].contains("Compensated") && wrong[0].contains("Running"), "{wrong:?}");
        assert_eq!(judge(Shape::of(1), End::Never, None, &[]).len(), 1);
    }
}
