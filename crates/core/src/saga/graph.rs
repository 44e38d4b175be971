//! The order of a saga's steps: a graph without circles.

use std::collections::BTreeMap;

use crate::saga::definition::{SagaDefinition, SagaStep, StepKind};
use crate::saga::steps::Steps;

/// Which steps come before and after each other.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Graph {
    /// All steps. The graph of a saga leaves out inner steps: each list has a graph of its own.
    pub all: Steps,
    /// The steps that have an undo, or an inner step with one.
    pub undoable: Steps,
    /// The point of no return.
    pub pivot: Steps,
    /// For each step, all that come before it, directly or through others.
    before: Vec<Steps>,
    /// The steps with `each`, and the graphs of their inner steps.
    chains: Vec<(u32, Graph)>,
}

impl Graph {
    /// The graph of a definition. A step that names an unknown step does not come after it; the check of the definition
    /// refuses that.
    pub(crate) fn of(definition: &SagaDefinition) -> Self {
        let steps = &definition.steps;
        // An `after` may hold thousands of names: older versions took the same one again and again.
        let numbers: BTreeMap<&str, u32> = steps.iter().map(|step| step.name.as_str()).zip(0..).collect();
        let named = |names: &[String]| {
            names
                .iter()
                .filter_map(|name| numbers.get(name.as_str()))
                .fold(Steps::NONE, |all, step| all | Steps::of(*step))
        };
        let all =
            Steps::first(steps.len()).filter(|step| definition.step(step).is_some_and(|step| step.parent.is_empty()));
        let direct = (0u32..).zip(steps).map(|(at, step)| match &step.after {
            _ if !all.has(at) => Steps::NONE,
            Some(after) => named(&after.steps),
            None => (0..at).rfind(|above| all.has(*above)).map(Steps::of).unwrap_or_default(),
        });
        let mut before: Vec<Steps> = direct.collect();
        // Each round doubles the length of the paths that are known.
        loop {
            let longer: Vec<Steps> =
                before.iter().map(|steps| steps.iter().fold(*steps, |all, step| all | at(&before, step))).collect();
            if longer == before {
                break;
            }
            before = longer;
        }
        let with = |holds: fn(&SagaStep) -> bool| all.filter(|step| definition.step(step).is_some_and(holds));
        let lists = with(|step| step.kind() == StepKind::Each);
        let chains: Vec<(u32, Graph)> = lists.iter().map(|each| (each, Self::of_items(definition, each))).collect();
        let mut undoable = with(|step| !step.undo.is_empty());
        for (each, _) in chains.iter().filter(|(_, chain)| !chain.undoable.is_empty()) {
            undoable.insert(*each);
        }
        Self { all, undoable, pivot: with(|step| step.pivot), before, chains }
    }

    /// The graph of the inner steps of a step: one after the other.
    fn of_items(definition: &SagaDefinition, each: u32) -> Self {
        let mut chain = Self { before: vec![Steps::NONE; definition.steps.len()], ..Self::default() };
        let steps = (0u32..).zip(definition.steps.iter().zip(&mut chain.before)).filter(|(number, _)| *number > each);
        for (number, (step, before)) in steps.take_while(|(_, (step, _))| !step.parent.is_empty()) {
            *before = chain.all;
            chain.all.insert(number);
            if !step.undo.is_empty() {
                chain.undoable.insert(number);
            }
        }
        chain
    }

    /// The graph of a step's inner steps; `None`: it has no list.
    pub(crate) fn chain(&self, each: u32) -> Option<&Graph> {
        self.chains.iter().find(|(step, _)| *step == each).map(|(_, chain)| chain)
    }

    /// The step whose inner step this is.
    pub(crate) fn each_of(&self, step: u32) -> Option<u32> {
        self.chains.iter().find(|(_, chain)| chain.all.has(step)).map(|(each, _)| *each)
    }

    /// The steps that have ended when this one is reached: outer ones, and those of the same item.
    pub(crate) fn visible_to(&self, step: u32) -> Steps {
        match self.chains.iter().find(|(_, chain)| chain.all.has(step)) {
            Some((each, chain)) => self.before(*each) | chain.before(step),
            None => self.before(step),
        }
    }

    /// The same with the inner steps of the lists among them.
    pub(crate) fn steps_before(&self, step: u32) -> Steps {
        let visible = self.visible_to(step);
        visible.iter().filter_map(|each| self.chain(each)).fold(visible, |all, chain| all | chain.all)
    }

    /// All steps before this one, directly or through others.
    pub(crate) fn before(&self, step: u32) -> Steps {
        at(&self.before, step)
    }

    /// All steps behind this one, directly or through others.
    pub(crate) fn behind(&self, step: u32) -> Steps {
        self.all.filter(|other| self.before(other).has(step))
    }

    /// The steps after the pivot.
    pub(crate) fn after_pivot(&self) -> Steps {
        self.pivot.iter().fold(Steps::NONE, |all, pivot| all | self.behind(pivot))
    }

    /// Whether a step comes after the pivot, or is an inner step of one that does.
    pub(crate) fn is_after_pivot(&self, step: u32) -> bool {
        self.after_pivot().has(self.each_of(step).unwrap_or(step))
    }
}

fn at(steps: &[Steps], step: u32) -> Steps {
    usize::try_from(step).ok().and_then(|step| steps.get(step)).copied().unwrap_or_default()
}
