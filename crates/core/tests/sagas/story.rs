//! Random histories: what may happen to sagas, as data that proptest can shrink. An act names a step or a lease by a number,
//! and finds it in the world when its turn comes.

use bytes::Bytes;
use proptest::prelude::*;
use ticketrail_core::command::{
    Ack, CancelSaga, Command, Commit, CompleteStep, CreateQueue, DeleteQueue, Extend, Failure, PurgeQueue, PutSaga,
    QueueSettings, Receive, Release, Retry, RetryStep, SagaChange, SagaKey, SagaVerb, Settle, StartSaga, StepResult,
    Target, UseFormat, Verdict,
};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{Answered, CancelOutcome, PlaceRecord};
use ticketrail_core::{Effect, Rejection};

use crate::sagas::choices::{OUTPUTS, input, output};
use crate::sagas::definition::{Plan, QUEUES, UNDO_QUEUES, plan, plan_with_choices};
use crate::sagas::model::{Awaits, Saga};
use crate::sagas::world::{BEFORE_CHECKS, ORDERS_FORMAT, World, key, queue};

/// A definition, the one that replaces it, the queues' settings, and what happens.
#[derive(Debug, Clone)]
pub(crate) struct Story {
    pub(crate) plan: Plan,
    pub(crate) next_plan: Plan,
    pub(crate) attempts: u32,
    pub(crate) max_depth: u64,
    /// The format that the cluster uses at first; `None`: the lowest that has its commands.
    pub(crate) format: Option<UseFormat>,
    /// One for each saga.
    pub(crate) inputs: Vec<String>,
    pub(crate) acts: Vec<Act>,
}

#[derive(Debug, Clone)]
pub(crate) enum Act {
    /// All of it in one commit.
    Commit {
        changes: Vec<Change>,
        settlings: Vec<Settling>,
        atomic: bool,
    },
    Receive {
        queue: u8,
        max: u32,
        lease_s: u64,
        auto_ack: bool,
    },
    /// A worker receives many messages, and settles them in one commit: all in the same way, but for one.
    Work {
        queue: u8,
        max: u32,
        most: Worked,
        one: Settling,
    },
    Purge(u8),
    Delete(u8),
    /// The next version of the definition.
    Redefine,
    /// A queue verb on a saga's message.
    CancelMessage(u8),
    Pass {
        ms: u64,
    },
    /// To the next timer of a saga, or a little beside it.
    ToNextTimer {
        early_ms: u64,
    },
    Outage {
        ms: u64,
    },
    /// Expired leases end, but no timer fires.
    Expire,
    /// The cluster uses the newest format from now on.
    UseFormat,
    /// The cluster is lost, and restored so much later.
    Restore {
        ms: u64,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Change {
    Start {
        saga: u8,
        input: u8,
        deadline_s: Option<u64>,
    },
    /// Mostly about what the saga does now: the step or its undo. `late`: about the other one.
    Complete {
        saga: u8,
        step: u8,
        late: bool,
        done: bool,
        output: u8,
    },
    Retry {
        saga: u8,
        step: u8,
    },
    Cancel {
        saga: u8,
        force: bool,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Settling {
    /// One of the leases that are there; past them, any that ever was.
    lease: u8,
    verdict: Worked,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Worked {
    Ack(u8),
    Retry,
    Reject,
    NoEffect,
    Release,
    Extend,
}

fn change() -> BoxedStrategy<Change> {
    let deadline = prop_oneof![3 => Just(None), 1 => (1u64..300).prop_map(Some)];
    prop_oneof![
        3 => (0u8..4, 0u8..8, deadline).prop_map(|(saga, input, deadline_s)| Change::Start { saga, input, deadline_s }),
        6 => (0u8..4, any::<u8>(), prop::bool::weighted(0.2), prop::bool::weighted(0.7), 0..OUTPUTS)
            .prop_map(|(saga, step, late, done, output)| Change::Complete { saga, step, late, done, output }),
        3 => (0u8..4, any::<u8>()).prop_map(|(saga, step)| Change::Retry { saga, step }),
        1 => (0u8..4).prop_map(|saga| Change::Cancel { saga, force: false }),
    ]
    .boxed()
}

fn settling() -> BoxedStrategy<Settling> {
    let verdict = prop_oneof![
        8 => (0..OUTPUTS).prop_map(Worked::Ack),
        2 => Just(Worked::Retry),
        1 => prop_oneof![Just(Worked::Reject), Just(Worked::NoEffect)],
        1 => Just(Worked::Release),
        1 => Just(Worked::Extend),
    ];
    (prop_oneof![9 => 0u8..8, 1 => any::<u8>()], verdict)
        .prop_map(|(lease, verdict)| Settling { lease, verdict })
        .boxed()
}

pub(crate) fn act() -> BoxedStrategy<Act> {
    let few = |most| prop::collection::vec(settling(), 1..most);
    prop_oneof![
        5 => change().prop_map(|change| Act::Commit { changes: vec![change], settlings: vec![], atomic: false }),
        9 => few(2).prop_map(|settlings| Act::Commit { changes: vec![], settlings, atomic: false }),
        3 => (prop::collection::vec(change(), 0..3), few(4), any::<bool>())
            .prop_map(|(changes, settlings, atomic)| Act::Commit { changes, settlings, atomic }),
        12 => (any::<u8>(), 1u32..5, 1u64..90, prop::bool::weighted(0.1))
            .prop_map(|(queue, max, lease_s, auto_ack)| Act::Receive { queue, max, lease_s, auto_ack }),
        1 => any::<u8>().prop_map(Act::Purge),
        1 => any::<u8>().prop_map(Act::Delete),
        1 => Just(Act::Redefine),
        1 => any::<u8>().prop_map(Act::CancelMessage),
        4 => (0u64..30_000).prop_map(|ms| Act::Pass { ms }),
        3 => prop_oneof![Just(0u64), Just(1u64)].prop_map(|early_ms| Act::ToNextTimer { early_ms }),
        1 => (0u64..200_000).prop_map(|ms| Act::Outage { ms }),
        1 => Just(Act::Expire),
        1 => Just(Act::UseFormat),
    ]
    .boxed()
}

pub(crate) fn story(length: usize) -> impl Strategy<Value = Story> {
    let attempts = prop_oneof![Just(1u32), Just(2u32), Just(20u32)];
    let max_depth = prop_oneof![4 => Just(0u64), 1 => 1u64..4];
    let format =
        prop_oneof![Just(None), Just(Some(UseFormat { format: ORDERS_FORMAT - 1 })), Just(Some(UseFormat::newest()))];
    (plan(), plan(), attempts, max_depth, format, prop::collection::vec(act(), 1..length)).prop_map(
        |(plan, next_plan, attempts, max_depth, format, acts)| Story {
            plan,
            next_plan,
            attempts,
            max_depth,
            // A third of the stories of the newest format begin in the one before it.
            format: format.map(|format| match acts.len() % 3 {
                0 => UseFormat { format: format.format.min(ORDERS_FORMAT) },
                _ => format,
            }),
            inputs: vec!["order".into(); 4],
            acts,
        },
    )
}

/// A story with conditions, items and steps in doubt. A saga starts at once, and workers are busy.
pub(crate) fn story_with_choices(length: usize) -> impl Strategy<Value = Story> {
    let most = prop_oneof![12 => (1u8..8).prop_map(Worked::Ack), 3 => Just(Worked::Retry), 1 => Just(Worked::Reject)];
    let work = (any::<u8>(), prop_oneof![1 => 1u32..4, 2 => Just(40u32)], most, settling())
        .prop_map(|(queue, max, most, one)| Act::Work { queue, max, most, one });
    let alone = |change| Act::Commit { changes: vec![change], settlings: vec![], atomic: false };
    let acts = prop::collection::vec(prop_oneof![5 => act(), 4 => work, 1 => change().prop_map(alone)], 1..length);
    let inputs = prop::collection::vec(input(), 4);
    (story(2), plan_with_choices(), plan_with_choices(), inputs, acts).prop_map(
        move |(story, plan, next_plan, inputs, mut acts)| {
            acts.insert(0, alone(Change::Start { saga: 0, input: 0, deadline_s: None }));
            Story { plan, next_plan, format: Some(UseFormat::newest()), inputs, acts, ..story }
        },
    )
}

/// The same with steps that have a `key`, in queues with keys.
pub(crate) fn story_with_keys(length: usize) -> impl Strategy<Value = Story> {
    (story_with_choices(length), prop::collection::vec(0u8..6, 7)).prop_map(|(mut story, keys)| {
        let choices = story.plan.choices.iter_mut().chain(&mut story.next_plan.choices);
        choices.zip(keys.into_iter().cycle()).for_each(|(choice, key)| choice.key = key);
        story
    })
}

/// A story in which running sagas are restored, and operators decide them.
pub(crate) fn story_with_restores(length: usize) -> impl Strategy<Value = Story> {
    let alone = |change| Act::Commit { changes: vec![change], settlings: vec![], atomic: false };
    let restore = || prop_oneof![3 => 0u64..5_000, 1 => 0u64..500_000].prop_map(|ms| Act::Restore { ms });
    let later = prop_oneof![
        24 => act(),
        4 => (0u8..2, any::<u8>()).prop_map(move |(saga, step)| alone(Change::Retry { saga, step })),
        3 => (0u8..2, prop::bool::weighted(0.3)).prop_map(move |(saga, force)| alone(Change::Cancel { saga, force })),
        1 => restore(),
    ];
    let before = prop_oneof![story(8), story_with_choices(4)];
    (before, restore(), prop::collection::vec(later, 1..length)).prop_map(move |(mut story, restore, later)| {
        story.acts.splice(0..0, [0, 1].map(|saga| alone(Change::Start { saga, input: 0, deadline_s: None })));
        story.acts.extend([restore].into_iter().chain(later));
        story.acts.retain(|act| !matches!(act, Act::UseFormat));
        story.format = story.format.map(|first| UseFormat { format: first.format.min(BEFORE_CHECKS.format) });
        story
    })
}

/// Three sagas, and the shadow of the first.
pub(crate) fn saga_key(saga: u8) -> SagaKey {
    match saga {
        3 => SagaKey { shadow: true, ..key("o-1") },
        saga => key(&format!("o-{}", saga + 1)),
    }
}

pub(crate) fn define(plan: &Plan) -> Command {
    Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(plan.definition()) })
}

pub(crate) fn commit(changes: Vec<SagaChange>, settle: Vec<Settle>, atomic: bool) -> Command {
    Command::Commit(Commit { saga: changes, settle, atomic, ..Commit::default() })
}

impl Story {
    /// Plays it. All comparisons are made after each entry.
    pub(crate) fn play(&self) -> Result<World, String> {
        let mut world = self.format.map_or_else(World::new, World::in_format)?;
        let has_keys = self.plan.choices.iter().any(|choice| choice.key > 0);
        for name in QUEUES {
            let settings = QueueSettings {
                key_by: has_keys.then(|| "header:seller".into()),
                max_attempts: Some(self.attempts),
                max_depth: Some(self.max_depth),
                ..QueueSettings::default()
            };
            let create = CreateQueue { queue: Some(queue(name)), settings: Some(settings) };
            world.play(Command::CreateQueue(create))?.map_err(|refusal| format!("{refusal:?}"))?;
        }
        let stored = world.play(define(&self.plan))?;
        stored
            .map_err(|refusal| format!("a legal definition is refused: {refusal:?}\n{:#?}", self.plan.definition()))?;
        for act in &self.acts {
            self.act(&mut world, act)?;
        }
        Ok(world)
    }

    fn act(&self, world: &mut World, act: &Act) -> Result<(), String> {
        if let Some(command) = self.command(world, act) {
            // A refusal is explained like an answer.
            let _ = world.play(command)?;
        }
        match act {
            Act::Commit { .. }
            | Act::Receive { .. }
            | Act::Purge(_)
            | Act::Delete(_)
            | Act::Redefine
            | Act::UseFormat => Ok(()),
            Act::Work { queue, max, most, one } => {
                let known = world.tokens.len();
                self.act(world, &Act::Receive { queue: *queue, max: *max, lease_s: 30, auto_ack: false })?;
                let tokens = &world.tokens[known..];
                let settle = |(nth, token): (usize, &Bytes)| {
                    let worked = if nth == one.lease as usize { one.verdict } else { *most };
                    Settle { token: token.clone(), verdict: Some(verdict(world, worked)), report: None }
                };
                let settle: Vec<Settle> = tokens.iter().enumerate().map(settle).collect();
                if settle.is_empty() { Ok(()) } else { world.play(commit(vec![], settle, false)).map(drop) }
            }
            Act::CancelMessage(pick) => cancel_message(world, *pick),
            Act::Pass { ms } => world.pass(*ms),
            Act::ToNextTimer { early_ms } => {
                let left = world.next_timer().map_or(0, |at| at.saturating_sub(world.now.cluster));
                // Far off, only an outage gets there.
                if left <= 120_000 { world.pass(left.saturating_sub(*early_ms)) } else { Ok(()) }
            }
            Act::Outage { ms } => world.outage(*ms),
            Act::Expire => world.expire_leases(),
            Act::Restore { ms } => world.restore(*ms).and_then(|_| world.outage(*ms)),
        }
    }

    /// The command of an act; `None`: it is about time, or finds nothing to do.
    pub(crate) fn command(&self, world: &World, act: &Act) -> Option<Command> {
        Some(match act {
            Act::Commit { changes, settlings, atomic } => {
                let changes: Vec<SagaChange> =
                    changes.iter().map(|change| change_of(world, change, &self.inputs)).collect();
                let settle: Vec<Settle> = settlings.iter().filter_map(|settling| settle_of(world, settling)).collect();
                if changes.is_empty() && settle.is_empty() {
                    return None;
                }
                commit(changes, settle, *atomic)
            }
            Act::Receive { queue: pick, max, lease_s, auto_ack } => Command::Receive(Receive {
                queues: vec![queue(&self.queue(world, *pick))],
                max: *max,
                lease_ms: lease_s * 1_000,
                auto_ack: *auto_ack,
                later_steps_first: world.now.limits_running_work && pick.is_multiple_of(2),
                worker: "w1".into(),
                ..Receive::default()
            }),
            Act::Purge(pick) => Command::PurgeQueue(PurgeQueue { queue: Some(queue(&self.queue(world, *pick))) }),
            Act::Delete(pick) => Command::DeleteQueue(DeleteQueue { queue: Some(queue(&self.queue(world, *pick))) }),
            Act::Redefine => define(&self.next_plan),
            Act::UseFormat => Command::UseFormat(UseFormat::newest()),
            Act::Work { .. }
            | Act::CancelMessage(_)
            | Act::Pass { .. }
            | Act::ToNextTimer { .. }
            | Act::Outage { .. }
            | Act::Restore { .. }
            | Act::Expire => {
                return None;
            }
        })
    }

    /// Mostly a queue in which a message waits.
    fn queue(&self, world: &World, pick: u8) -> String {
        let mut names: Vec<String> = Vec::new();
        for saga in &world.sagas {
            let waits = |step: &String| saga.message(step).filter(|message| message.lease.is_none());
            names.extend(saga.live.keys().filter_map(waits).map(|message| message.queue.clone()));
        }
        let (pick, is_any) = (pick as usize / 8, pick % 8 == 7);
        if names.is_empty() || is_any {
            names = QUEUES.iter().chain(&UNDO_QUEUES).map(|name| (*name).to_owned()).collect();
        }
        names[pick % names.len()].clone()
    }
}

/// Mostly a step that waits for something.
fn step_of(world: &World, saga: &SagaKey, pick: u8) -> String {
    let Some(saga) = world.sagas.iter().find(|known| known.key == *saga) else { return "s0".into() };
    let mut steps: Vec<String> = saga.live.keys().chain(&saga.stuck).cloned().collect();
    steps.extend(saga.items.keys().filter(|each| saga.has_stuck_item(each)).cloned());
    let (pick, is_any) = (pick as usize / 4, pick % 4 == 3);
    if steps.is_empty() || is_any {
        // Of the items, the first two: they need not have begun.
        let outer = saga.steps();
        steps = outer.iter().flat_map(|each| [saga.chain(each, 0), saga.chain(each, 1)].concat()).collect();
        steps.extend(outer);
        steps.push("nonsense".into());
    }
    steps[pick % steps.len()].clone()
}

fn change_of(world: &World, change: &Change, inputs: &[String]) -> SagaChange {
    let reason = String::from("the test says so");
    let (saga, verb) = match change {
        Change::Start { saga, input, deadline_s } => {
            let is_marked = world.now.knows_orders && input % 2 == 1;
            let start = StartSaga {
                // Mostly the same.
                input: format!("{}{}", inputs[*saga as usize], if *input == 7 { " " } else { "" }).into(),
                content_type: "text/plain".into(),
                search_keys: vec![format!("shopper-{saga}")],
                deadline_at_ms: deadline_s.map_or(0, |seconds| world.now.cluster + seconds * 1_000),
                headers: is_marked.then(|| ("traceparent".into(), format!("trace-{input}"))).into_iter().collect(),
                priority: is_marked.then_some(u32::from(*input)),
            };
            (*saga, SagaVerb::Start(start))
        }
        Change::Complete { saga, step, late, done, output: pick } => {
            // A failure is a signal, an operator's decision, or what `rail saga complete --fail` sends.
            let give_up = !done && pick % 4 == 1 && world.now.gives_up_explicitly;
            let text = if pick % 4 < 2 { "the store is closed" } else { &reason };
            let result = match done {
                true => StepResult::Done(output(*pick)),
                false => StepResult::Failed(Failure { code: format!("CLOSED-{}", pick % 2), text: text.into() }),
            };
            let step = step_of(world, &saga_key(*saga), *step);
            let known = world.sagas.iter().find(|known| known.key == saga_key(*saga));
            let undo = known.is_some_and(|known| is_about_undo(known, &step)) != *late;
            (*saga, SagaVerb::Complete(CompleteStep { step, result: Some(result), reason, undo, give_up }))
        }
        Change::Retry { saga, step } => {
            let step = step_of(world, &saga_key(*saga), *step);
            (*saga, SagaVerb::Retry(RetryStep { step, reason }))
        }
        Change::Cancel { saga, force } => (*saga, SagaVerb::Cancel(CancelSaga { reason, force: *force })),
    };
    SagaChange { saga: Some(saga_key(saga)), verb: Some(verb) }
}

fn is_about_undo(saga: &Saga, step: &str) -> bool {
    saga.phase == SagaPhase::Compensating || saga.is_at_undo(step)
}

/// The tokens of the leases that are there.
pub(crate) fn live_tokens(sagas: &[Saga]) -> Vec<Bytes> {
    let lease = |saga: &Saga, step: &String| Some(saga.message(step)?.lease.as_ref()?.token.clone());
    sagas.iter().flat_map(|saga| saga.live.keys().filter_map(|step| lease(saga, step)).collect::<Vec<_>>()).collect()
}

fn settle_of(world: &World, settling: &Settling) -> Option<Settle> {
    let live = live_tokens(&world.sagas);
    let tokens = if settling.lease < 8 && !live.is_empty() { &live } else { &world.tokens };
    let token = tokens.get(settling.lease as usize % tokens.len().max(1))?.clone();
    Some(Settle { token, verdict: Some(verdict(world, settling.verdict)), report: None })
}

fn verdict(world: &World, worked: Worked) -> Verdict {
    let failure = Failure { code: "BUSY".into(), text: "try again".into() };
    match worked {
        Worked::Ack(pick) => Verdict::Ack(Ack { output: output(pick) }),
        Worked::Retry => Verdict::Retry(Retry { failure: Some(failure), delay_ms: None }),
        Worked::NoEffect if world.now.knows_orders => Verdict::NoEffect(Failure { code: "DECLINED".into(), ..failure }),
        Worked::Reject | Worked::NoEffect => Verdict::Reject(Failure { code: "NEVER".into(), ..failure }),
        Worked::Release => Verdict::Release(Release::default()),
        Worked::Extend => Verdict::Extend(Extend {
            overdue: world.now.limits_running_work && world.log.len().is_multiple_of(2),
            lease_ms: 40_000,
        }),
    }
}

/// "Queue verbs cannot redrive, cancel or move them."
fn cancel_message(world: &mut World, pick: u8) -> Result<(), String> {
    let ids: Vec<_> = world
        .sagas
        .iter()
        .flat_map(|saga| saga.live.keys().filter_map(|step| saga.message(step).cloned()))
        .filter(|message| !message.is_gone)
        .filter_map(|message| message.id)
        .collect();
    let Some(id) = ids.get(pick as usize % ids.len().max(1)) else { return Ok(()) };
    let cancel = vec![Target { id: Some(PlaceRecord::from(*id)), ..Target::default() }];
    let answered = world.play(Command::Commit(Commit { cancel, ..Commit::default() }))?;
    let Ok(Answered::Committed(committed)) = &answered else { return Err(format!("expected an answer: {answered:?}")) };
    match committed.cancelled.first().and_then(|result| result.outcome.clone()) {
        Some(CancelOutcome::Rejected(record)) if matches!(record.rejection, Some(Rejection::SagaMessage(_))) => Ok(()),
        outcome => Err(format!("expected SagaMessage for {id}, but got {outcome:?}")),
    }
}

/// All receives of one round.
pub(crate) fn receive_all(world: &mut World) -> Result<Vec<Bytes>, String> {
    let names = QUEUES.iter().chain(&UNDO_QUEUES).map(|name| queue(name)).collect();
    let receive = Receive { queues: names, max: 1_000, lease_ms: 60_000, worker: "w2".into(), ..Receive::default() };
    let _ = world.play(Command::Receive(receive))?;
    Ok(live_tokens(&world.sagas))
}

pub(crate) fn ack(token: &Bytes, output: &str) -> Settle {
    Settle { token: token.clone(), verdict: Some(Verdict::Ack(Ack { output: output.to_owned().into() })), report: None }
}

/// Works everything off: workers ack all, signals come late, and nobody helps a step that is stuck. In the end every saga has
/// ended, or waits for its owner. Then the owner helps, and all end.
pub(crate) fn finish(world: &mut World) -> Result<(), String> {
    let is_at_rest = |saga: &Saga| saga.has_ended() || (saga.live.is_empty() && !saga.stuck.is_empty());
    for owner_helps in [false, true] {
        for round in 0.. {
            while !receive_all(world)?.is_empty() {
                let done = Some(Verdict::Ack(Ack { output: output(1) }));
                let settle = live_tokens(&world.sagas).into_iter().map(|token| Settle {
                    token,
                    verdict: done.clone(),
                    report: None,
                });
                let settle = settle.collect();
                let _ = world.play(commit(vec![], settle, false))?;
            }
            if world.sagas.iter().all(|saga| if owner_helps { saga.has_ended() } else { is_at_rest(saga) }) {
                break;
            }
            if round == 80 {
                return Err(format!("{}\n\nit neither ends nor waits for its owner", world.transcript.join("\n")));
            }
            let mut changes = Vec::new();
            for saga in &world.sagas {
                // The owner first continues a saga that is stuck after a restore, and undoes it if it gets stuck again.
                if saga.halted.is_some() && owner_helps {
                    let verb = match saga.halted_steps.keys().next().filter(|_| round == 0) {
                        Some(step) => SagaVerb::Retry(RetryStep { step: step.clone(), reason: String::new() }),
                        None => SagaVerb::Cancel(CancelSaga { reason: String::new(), force: true }),
                    };
                    changes.push(SagaChange { saga: Some(saga.key.clone()), verb: Some(verb) });
                    continue;
                }
                // A step whose condition a migration has replaced may need a retry before it can end.
                if let Some(step) = saga.asked_again.intersection(&saga.stuck).next().filter(|_| owner_helps) {
                    let verb = SagaVerb::Retry(RetryStep { step: step.clone(), reason: String::new() });
                    changes.push(SagaChange { saga: Some(saga.key.clone()), verb: Some(verb) });
                    continue;
                }
                let mut complete = |step: &String, result| {
                    let give_up = matches!(result, StepResult::Failed(_)) && world.now.gives_up_explicitly;
                    let (undo, step, result) = (is_about_undo(saga, step), step.clone(), Some(result));
                    let verb =
                        SagaVerb::Complete(CompleteStep { step, result, undo, give_up, ..CompleteStep::default() });
                    changes.push(SagaChange { saga: Some(saga.key.clone()), verb: Some(verb) });
                };
                let signals = saga.live.iter().filter(|(_, live)| live.awaits == Awaits::Signal).map(|(step, _)| step);
                signals.filter(|_| round > 0).for_each(|step| complete(step, StepResult::Done(Bytes::new())));
                // The owner has done every other step by hand, and gives up the rest.
                for (nth, step) in saga.stuck.iter().enumerate().filter(|_| owner_helps) {
                    let failed = StepResult::Failed(Failure { code: "GIVEN_UP".into(), text: String::new() });
                    complete(step, if nth % 2 == 0 { failed } else { StepResult::Done(Bytes::new()) });
                }
            }
            if !changes.is_empty() {
                let _ = world.play(commit(changes, vec![], false))?;
            }
            world.outage(600_000)?;
            world.expire_leases()?;
            for _ in 0..20 {
                if !world.effects.contains(&Effect::TickAgain) {
                    break;
                }
                world.tick_once()?;
            }
            world.pass(10_000)?;
        }
        world.ledger.judge()?;
    }
    Ok(())
}
