//! The reference model of "Later steps first" in docs/semantics.md, beside random sagas that share queues.
//!
//! It predicts the queue and the rank of each delivery. It leaves open which key is next out of line, and whether a new or a returned
//! first step is next.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ticketrail_core::command::{
    Failure, PutSaga, Release, SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, StartSaga, UseFormat,
};

use super::sagas::{definition, output};
use super::*;
use crate::dice::Dice;
use crate::saga_events::shop::{key, step};

const QUEUES: [&str; 4] = ["a", "b", "c", "d"];

/// The message of a step, or of its undo.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Job {
    saga: usize,
    definition: usize,
    seller: usize,
    step: usize,
    is_undo: bool,
    was_released: bool,
    /// Whether it ranked above its queue when it became ready.
    is_later: bool,
}

/// The part of a queue that has a rank.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    LaterSteps,
    Whole,
}

#[derive(Default)]
struct Queue {
    has_keys: bool,
    fresh: Vec<Job>,
    returned: Vec<Job>,
    /// The keys with ready messages, by their turns.
    line: Vec<usize>,
    /// The ranks that were sent to it since a step found it empty.
    ranks: BTreeSet<usize>,
    overtaken: BTreeMap<Part, usize>,
}

impl Queue {
    /// In a queue without keys, all messages count as those of one key.
    fn key(&self, job: &Job) -> usize {
        if self.has_keys { job.seller } else { 0 }
    }

    fn send(&mut self, job: Job) {
        if self.line.is_empty() && !job.is_undo {
            *self = Self { has_keys: self.has_keys, ..Self::default() };
        }
        self.add(job);
    }

    fn add(&mut self, job: Job) {
        let rank = if job.is_undo { usize::MAX } else { job.step };
        self.ranks.insert(rank);
        let job = Job { is_later: self.ranks.first() < Some(&rank), ..job };
        let lane = if job.is_later || job.was_released { &mut self.returned } else { &mut self.fresh };
        lane.push(job);
        if !self.line.contains(&self.key(&job)) {
            self.line.push(self.key(&job));
        }
    }

    fn ranked_parts(&self) -> Vec<(Part, usize)> {
        let lane = self.ranks.last().filter(|_| self.ranks.len() > 1).map(|rank| (Part::LaterSteps, *rank));
        lane.into_iter().chain(self.ranks.first().map(|rank| (Part::Whole, *rank))).collect()
    }

    /// The messages of which one is the next delivery of a part.
    fn candidates(&self, part: Part) -> Vec<Job> {
        let first = |lane: &[Job], key: usize| lane.iter().find(|job| self.key(job) == key).copied();
        let (later, early): (Vec<Job>, Vec<Job>) = self.returned.iter().partition(|job| job.is_later);
        match (part, self.line.first()) {
            (_, None) => Vec::new(),
            (Part::LaterSteps, _) => self.line.iter().filter_map(|key| first(&later, *key)).collect(),
            (Part::Whole, Some(&key)) => {
                let heads = first(&self.fresh, key).into_iter().chain(first(&self.returned, key));
                heads.take(if first(&early, key).is_none() { 1 } else { 2 }).collect()
            }
        }
    }

    fn take(&mut self, part: Part, job: Job) {
        self.fresh.retain(|other| *other != job);
        self.returned.retain(|other| *other != job);
        if part == Part::Whole {
            self.line.rotate_left(1);
        }
        let key = self.key(&job);
        if !self.fresh.iter().chain(&self.returned).any(|other| self.key(other) == key) {
            self.line.retain(|other| *other != key);
        }
    }
}

/// The state machine and the model, which get the same commands.
struct History {
    seed: u64,
    dice: Dice,
    real: Labels,
    queues: Vec<Queue>,
    /// For each step of each definition, its queue and that of its undo.
    definitions: Vec<Vec<[usize; 2]>>,
    started: usize,
    running: Vec<(Job, Delivery)>,
    /// The kinds of deliveries so far: whether out of turn, from which part, whether with keys, and whether of an undo.
    seen: BTreeSet<(bool, Part, bool, bool)>,
}

impl History {
    fn new(seed: u64) -> Self {
        let (mut dice, mut real) = (Dice::new(seed), Labels::new(QueueSettings::default()));
        real.does(Command::UseFormat(UseFormat::newest()));
        let (mut queues, mut definitions) = (Vec::new(), Vec::new());
        for name in &QUEUES[..=dice.below(QUEUES.len())] {
            let has_keys = dice.one_in(2);
            let settings = Some(if has_keys { by_seller() } else { QueueSettings::default() });
            real.does(Command::CreateQueue(CreateQueue { queue: Some(queue(name)), settings }));
            queues.push(Queue { has_keys, ..Queue::default() });
        }
        for number in 0..=dice.below(2) {
            let routes: Vec<_> = (0..2 + dice.below(4)).map(|_| [(); 2].map(|()| dice.below(queues.len()))).collect();
            let steps = routes.iter().enumerate().map(|(number, &[forward, undo])| SagaStep {
                queue: QUEUES[forward].into(),
                undo: QUEUES[undo].into(),
                ..step(&format!("s{number}"))
            });
            let definition = Some(SagaDefinition { name: format!("d{number}"), ..definition(steps.collect()) });
            real.does(Command::PutSaga(PutSaga { namespace: "shop".into(), definition }));
            definitions.push(routes);
        }
        Self { seed, dice, real, queues, definitions, started: 0, running: Vec::new(), seen: BTreeSet::new() }
    }

    fn queue_of(&mut self, job: Job) -> &mut Queue {
        &mut self.queues[self.definitions[job.definition][job.step][usize::from(job.is_undo)]]
    }

    fn start(&mut self) {
        self.started += 1;
        let (definition, seller) = (self.dice.below(self.definitions.len()), self.dice.below(5));
        let job = Job { saga: self.started, definition, seller, ..Job::default() };
        let start = StartSaga { headers: [("seller".into(), seller.to_string())].into(), ..StartSaga::default() };
        let saga = Some(SagaKey { definition: format!("d{definition}"), ..key(&job.saga.to_string()) });
        let saga = vec![SagaChange { saga, verb: Some(SagaVerb::Start(start)) }];
        self.real.does(Command::Commit(Commit { saga, atomic: true, ..Commit::default() }));
        self.queue_of(job).send(job);
    }

    fn settle(&mut self) {
        let (job, delivery) = self.running.swap_remove(self.dice.below(self.running.len()));
        if self.dice.one_in(8) {
            self.real.settles(&[delivery], &Verdict::Release(Release::default()));
            return self.queue_of(job).add(Job { was_released: true, ..job });
        }
        let fails = !job.is_undo && !job.was_released && self.dice.one_in(5);
        self.real.settles(&[delivery], &if fails { Verdict::Reject(Failure::default()) } else { output("") });
        let is_undo = fails || job.is_undo;
        let next = if is_undo { job.step.checked_sub(1) } else { Some(job.step + 1) };
        if let Some(step) = next.filter(|step| *step < self.definitions[job.definition].len()) {
            let job = Job { step, is_undo, was_released: false, ..job };
            self.queue_of(job).send(job);
        }
    }

    /// The parts that a receive takes from, in order, and whether each is out of turn.
    fn order(&self, named: &[usize]) -> Vec<(usize, Part, bool)> {
        let mut all = Vec::new();
        for &index in named.iter().filter(|index| !self.queues[**index].line.is_empty()) {
            for (part, rank) in self.queues[index].ranked_parts() {
                let overtaken = self.queues[index].overtaken.get(&part).copied().unwrap_or(0);
                all.push(((false, rank, overtaken), index, part));
                if overtaken >= 32 * named.len() {
                    all.push(((true, 0, overtaken), index, part));
                }
            }
        }
        all.sort_by_key(|(precedence, ..)| Reverse(*precedence));
        all.into_iter().map(|((is_out_of_turn, ..), index, part)| (index, part, is_out_of_turn)).collect()
    }

    fn receive(&mut self, named: &[usize], max: usize) {
        let queues = named.iter().map(|index| queue(QUEUES[*index])).collect();
        let receive = Receive { queues, max: max as u32, ..Receive::default() };
        let Answered::Received(received) = self.real.does(Command::Receive(receive)) else { panic!("expected leases") };
        let Answer::Deliveries(found) = self.real.ask(&Query::Deliver(received)) else { panic!("expected deliveries") };
        let at = format!("seed {}, entry {}", self.seed, self.real.index);
        let (mut count, mut has_delivered) = (0, BTreeMap::new());
        for (index, part, is_out_of_turn) in self.order(named) {
            let (queue, before) = (&mut self.queues[index], count);
            let end = if is_out_of_turn { max.min(count + 1) } else { max };
            while count < end && !queue.candidates(part).is_empty() {
                let expected = queue.candidates(part);
                let got = found.get(count).and_then(|delivery| delivery.saga.as_ref());
                let got = got.map(|of| (of.message.saga.id.clone(), of.message.step.clone(), of.message.undo));
                let is_it = |job: &&Job| got == Some((job.saga.to_string(), format!("s{}", job.step), job.is_undo));
                let Some(&job) = expected.iter().find(is_it) else {
                    panic!("{at}: expected one of {expected:?} as delivery {count}, but got {got:?}")
                };
                queue.take(part, job);
                self.seen.insert((is_out_of_turn, part, queue.has_keys, job.is_undo));
                self.running.push((job, found[count].clone()));
                count += 1;
            }
            *has_delivered.entry((index, part)).or_insert(false) |= count > before;
        }
        assert_eq!(found.len(), count, "{at}");
        for ((index, part), has_delivered) in has_delivered {
            let overtaken = self.queues[index].overtaken.entry(part).or_default();
            *overtaken = if has_delivered { 0 } else { *overtaken + count };
        }
    }
}

#[test]
fn each_delivery_is_one_that_the_model_expects() {
    let mut seen = BTreeSet::new();
    for seed in 0..40 {
        let mut history = History::new(seed);
        for round in 0..120 {
            // A large receive after a flood leaves enough later steps to starve the rest.
            let is_flood = round % 60 == 20;
            let starts = if is_flood { 80 } else { history.dice.pick(&[0, 0, 0, 2]) };
            (0..starts).for_each(|_| history.start());
            let mut named: Vec<_> = (0..history.queues.len()).collect();
            named.rotate_left(history.dice.below(history.queues.len()));
            named.truncate(history.dice.pick(&[1, 2, 4, 4, 4]));
            let max = if is_flood { 50 } else { history.dice.pick(&[1, 1, 3, 8]) };
            history.receive(&named, max);
            (0..history.dice.below(history.running.len() + 1)).for_each(|_| history.settle());
        }
        history.real.is_whole();
        seen.extend(history.seen);
    }
    for (part, has_keys) in [Part::LaterSteps, Part::Whole].into_iter().flat_map(|part| [(part, false), (part, true)]) {
        for (is_out_of_turn, is_undo) in [(false, false), (false, true), (true, false)] {
            let kind = (is_out_of_turn, part, has_keys, is_undo);
            assert!(seen.contains(&kind), "expected a delivery of the kind {kind:?}");
        }
    }
}
