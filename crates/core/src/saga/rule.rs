//! The one rule of sagas, in both directions.
//!
//! A step starts when everything before it is over. An undo starts when everything behind it is over. That is the same rule
//! on a graph that is turned round. The rest of the engine only carries out what this file says.

use crate::planted::{Bug, is_planted};
use crate::saga::graph::Graph;
use crate::saga::steps::Steps;

/// Where a saga is: a few sets of steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Position {
    /// They count as done for the steps after them.
    pub done: Steps,
    /// They have ended without success, and certainly had no effect.
    pub failed: Steps,
    /// They have ended without an answer: they may have had an effect.
    pub unknown: Steps,
    /// Their message is out, or their signal or their time is awaited. In either direction.
    pub live: Steps,
    /// They need a person.
    pub stuck: Steps,
    /// A person has given them up: steps after the pivot, or undos.
    pub given_up: Steps,
    /// Their undo is done.
    pub undone: Steps,
    /// Those of `done` that were not carried out.
    pub skipped: Steps,
}

/// What follows from a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    /// These steps start now, or their undos do. There may be none: the saga waits.
    Begin(Steps),
    /// The saga has ended.
    End,
}

/// Forwards: a step starts when all that it comes after are done. A step in doubt counts as done, but its undo keeps the
/// saga from ending.
pub(crate) fn forwards(graph: &Graph, at: &Position) -> Next {
    let (not_done, begun) = (graph.all.without(at.done), at.live | at.stuck);
    next(not_done | begun, begun, not_done, |step| graph.before(step))
}

/// Backwards: an undo starts when no step behind it is live or still needs its own undo. A stuck undo holds up no other.
pub(crate) fn backwards(graph: &Graph, at: &Position) -> Next {
    let needed = needs_undo(graph, at);
    let blocks = if is_planted(Bug::UndoUnordered) { Steps::NONE } else { needed.without(at.stuck) | at.live };
    next(needed | at.live, at.live | at.stuck, blocks, |step| graph.behind(step))
}

/// The steps that may have had an effect, and whose undo is neither done nor given up.
pub(crate) fn needs_undo(graph: &Graph, at: &Position) -> Steps {
    let unknown = if is_planted(Bug::UnknownNotUndone) { Steps::NONE } else { at.unknown };
    let skipped = if is_planted(Bug::SkippedUndone) { Steps::NONE } else { at.skipped };
    let effective = at.done.without(at.failed | skipped) | unknown;
    (effective & graph.undoable).without(at.undone | at.given_up)
}

/// `open` steps are not over. Those that have not `begun` begin now, unless a step that `blocks` is in their way.
fn next(open: Steps, begun: Steps, blocks: Steps, in_the_way: impl Fn(u32) -> Steps) -> Next {
    if open.is_empty() {
        return Next::End;
    }
    Next::Begin(open.without(begun).filter(|step| (in_the_way(step) & blocks).is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::saga::definition::{SagaAfter, SagaDefinition, SagaStep};

    /// `a | b after a | c after a b`; every step has an undo.
    fn graph(text: &str) -> Graph {
        let steps = text.split('|').map(|step| {
            let mut words = step.split_whitespace();
            let name = words.next().unwrap_or_default().to_owned();
            let after = words.skip(1).map(str::to_owned).collect();
            SagaStep { name, undo: "undo".into(), after: Some(SagaAfter { steps: after }), ..SagaStep::default() }
        });
        Graph::of(&SagaDefinition { steps: steps.collect(), ..SagaDefinition::default() })
    }

    fn steps(numbers: &[u32]) -> Steps {
        numbers.iter().fold(Steps::NONE, |all, step| all | Steps::of(*step))
    }

    #[test]
    fn a_step_starts_when_all_that_it_comes_after_are_done() {
        let graph = graph("stock | fraud | payment after stock fraud | courier after payment");
        let mut at = Position::default();
        assert_eq!(forwards(&graph, &at), Next::Begin(steps(&[0, 1])));
        at.live = steps(&[0, 1]);
        assert_eq!(forwards(&graph, &at), Next::Begin(Steps::NONE));
        (at.live, at.done) = (steps(&[1]), steps(&[0]));
        assert_eq!(forwards(&graph, &at), Next::Begin(Steps::NONE), "the other one is still live");
        (at.live, at.done) = (Steps::NONE, steps(&[0, 1]));
        assert_eq!(forwards(&graph, &at), Next::Begin(steps(&[2])));
        at.done = steps(&[0, 1, 2, 3]);
        assert_eq!(forwards(&graph, &at), Next::End);
    }

    #[test]
    fn undos_go_in_reverse_and_a_stuck_one_holds_up_no_other() {
        let graph = graph("stock | fraud | payment after stock fraud | courier after payment");
        let mut at = Position { done: steps(&[0, 1, 2]), unknown: steps(&[3]), ..Position::default() };
        assert_eq!(backwards(&graph, &at), Next::Begin(steps(&[3])));
        at.live = steps(&[3]);
        assert_eq!(backwards(&graph, &at), Next::Begin(Steps::NONE));
        (at.live, at.stuck) = (Steps::NONE, steps(&[3]));
        assert_eq!(backwards(&graph, &at), Next::Begin(steps(&[2])));
        at.undone = steps(&[2]);
        assert_eq!(backwards(&graph, &at), Next::Begin(steps(&[0, 1])), "both at once");
        at.undone = steps(&[0, 1, 2]);
        assert_eq!(backwards(&graph, &at), Next::Begin(Steps::NONE), "the stuck one still needs a person");
        (at.stuck, at.given_up) = (Steps::NONE, steps(&[3]));
        assert_eq!(backwards(&graph, &at), Next::End);
    }

    #[test]
    fn what_had_no_effect_needs_no_undo() {
        let graph = graph("stock | coupon | payment after stock coupon");
        let at = Position { done: steps(&[0, 1]), failed: steps(&[1, 2]), ..Position::default() };
        assert_eq!(backwards(&graph, &at), Next::Begin(steps(&[0])));
    }

    #[test]
    fn a_live_step_is_in_the_way_of_those_before_it_alone() {
        let graph = graph("stock | fraud | payment after stock");
        // The worker of the payment still has its message, after the saga was cancelled.
        let at = Position { done: steps(&[0, 1]), live: steps(&[2]), ..Position::default() };
        assert_eq!(backwards(&graph, &at), Next::Begin(steps(&[1])));
    }
}
