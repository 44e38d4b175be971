//! "A migration may change a saga's past or its future, but not both": however often a saga moves, the work that it has done in the end
//! is what one of its versions does by itself. The model says what that is. Only the queue of an inner step may differ between items.

use std::collections::BTreeMap;

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, CompleteStep, MigrateSaga, SagaDefinition, SagaStep, SagaVerb, StartSaga, StepKind, StepResult, UseFormat,
    Verdict,
};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{MigrationCause, MigrationOutcome};

use crate::dice::Dice;
use crate::sagas::edits::{INPUT, legal, unused_name};
use crate::sagas::histories::{Done, after, change, complete, definition, receive, settle};
use crate::sagas::migrate::request;
use crate::sagas::migrations::for_each_seed;
use crate::sagas::model::{Now, Saga, Told, split};
use crate::sagas::world::World;

/// The output of every step.
const OUTPUT: Bytes = Bytes::from_static(br#"{"yes": true, "no": false}"#);
const QUEUES: [&str; 2] = ["cards", "invoices"];
const TOPICS: [&str; 4] = ["", "", "paid", "billed"];

/// The queue, or else the kind, and the topic of each step that was carried out.
type Work = BTreeMap<String, (String, String)>;

#[test]
fn a_saga_does_the_work_of_one_of_its_versions() {
    let cases = super::cases(1_500).cases;
    let (mut with_other_work, mut refused) = (0, 0);
    for_each_seed(cases, |seed| {
        let mut run = Run::start(seed)?;
        run.play().map_err(|wrong| run.world.with_transcript(wrong))?;
        with_other_work += u32::from(run.is_completed() && run.versions.iter().any(|work| *work != run.work));
        refused += run.refused;
        Ok(())
    });
    assert!(
        with_other_work >= cases / 10 && refused >= cases / 10,
        "{with_other_work} differed, {refused} were refused"
    );
}

/// The judge must be able to tell.
#[test]
fn with_branch_changes_allowed_some_sagas_follow_no_version() {
    let follows_none = |seed| {
        let played = Run::start(seed).and_then(|run| Run { allows_branch_changes: true, ..run }.play());
        played.is_err_and(|wrong| wrong.starts_with("it has done"))
    };
    assert!((0..100).any(follows_none));
}

struct Run {
    dice: Dice,
    world: World,
    work: Work,
    /// What each version that the saga has had would do by itself.
    versions: Vec<Work>,
    /// How often it was refused as `branch_changed`.
    refused: u32,
    allows_branch_changes: bool,
}

impl Run {
    fn start(seed: u32) -> Result<Self, String> {
        let (mut dice, mut world) = (Dice::new(seed.into()), World::in_format(UseFormat::newest())?);
        let first = legal(&mut dice, &definition(Vec::new()), |dice, first| {
            (0..2 + dice.below(3)).for_each(|_| add(dice, first, first.steps.len()));
        });
        world.store(first.clone())?;
        change(&mut world, SagaVerb::Start(StartSaga { input: INPUT.into(), ..StartSaga::default() }))?;
        let (mut work, versions) = (Work::new(), vec![work_of(&first, world.now)]);
        note(&mut work, &world.sagas[0]);
        Ok(Self { dice, world, work, versions, refused: 0, allows_branch_changes: false })
    }

    fn is_completed(&self) -> bool {
        self.world.sagas[0].phase == SagaPhase::Completed
    }

    fn play(&mut self) -> Done {
        for _ in 0..5 {
            if self.dice.one_in(4) {
                self.signal_early()?;
            }
            if self.dice.one_in(2) {
                self.advance()?;
            }
            self.migrate()?;
        }
        while self.advance()? {}
        // A step that only joins others does nothing, in whichever version.
        let real =
            |work: &Work| Work::from_iter(work.clone().into_iter().filter(|(_, what)| *what != Default::default()));
        let (done, versions) = (real(&self.work), Vec::from_iter(self.versions.iter().map(real)));
        let is_mixed = |item| versions.iter().all(|work| of_item(work, item) != of_item(&done, item));
        let has_other_steps = versions.iter().all(|work| !work.keys().eq(done.keys()));
        if self.is_completed() && (has_other_steps || (0..2).any(is_mixed)) {
            return Err(format!("it has done {:?}, but its versions do {:?}", self.work, self.versions));
        }
        Ok(())
    }

    /// Finishes a live step. Returns whether there was one.
    fn advance(&mut self) -> Result<bool, String> {
        let saga = self.world.sagas[0].clone();
        let Some(name) = saga.live.keys().nth(self.dice.below(saga.live.len().max(1))) else { return Ok(false) };
        if let Some(message) = saga.message(name) {
            let token = receive(&mut self.world, &message.queue)?;
            settle(&mut self.world, &token, Verdict::Ack(Ack { output: OUTPUT }))?;
        } else {
            complete(&mut self.world, name, StepResult::Done(OUTPUT))?;
        }
        note(&mut self.work, &self.world.sagas[0]);
        Ok(true)
    }

    /// A partner sends a signal that the saga's version is going to wait for.
    fn signal_early(&mut self) -> Done {
        let saga = &self.world.sagas[0];
        let wanted = work_of(&saga.definition, self.world.now);
        let is_to_come = |name: &&String| saga.step(name).signal && !saga.reached.contains(*name);
        // A saga whose past has changed may decide otherwise than its version.
        let is_on_course = self.versions.iter().all(|work| *work == wanted);
        let Some(name) = wanted.keys().find(is_to_come).filter(|_| is_on_course) else { return Ok(()) };
        complete(&mut self.world, name, StepResult::Done(OUTPUT)).map(drop)
    }

    fn migrate(&mut self) -> Done {
        let mut target = self.world.sagas[0].definition.clone();
        for _ in 0..1 + self.dice.below(3) {
            target = legal(&mut self.dice, &target, edit);
        }
        let command = request(self.world.store(target.clone())?, &["o-1"]);
        let command = MigrateSaga { allow_branch_changes: self.allows_branch_changes, ..command };
        let result = self.world.migrate(&command)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
        if result.outcome() == MigrationOutcome::Migrated {
            self.versions.push(work_of(&target, self.world.now));
            note(&mut self.work, &self.world.sagas[0]);
        }
        self.refused += u32::from(result.cause == Some(MigrationCause::BranchChanged.into()));
        Ok(())
    }
}

/// The outer steps, and those of one item.
fn of_item(work: &Work, item: usize) -> Work {
    work.clone().into_iter().filter(|(name, _)| split(name).1.is_none_or(|index| index == item)).collect()
}

/// Adds the steps that have just been done.
fn note(work: &mut Work, saga: &Saga) {
    for name in saga.done.difference(&saga.skipped) {
        let step = saga.step(name);
        let doer = match step.kind() {
            StepKind::Queue | StepKind::Immediate => step.queue.clone(),
            kind @ (StepKind::Signal | StepKind::Each | StepKind::Pause | StepKind::PauseUntil) => format!("{kind:?}"),
        };
        work.entry(name.clone()).or_insert_with(|| (doer, step.publish.clone()));
    }
}

/// What a saga of this version does if every step succeeds.
fn work_of(version: &SagaDefinition, now: Now) -> Work {
    let (mut saga, mut work) = (Saga { input: INPUT.into(), ..super::model_of(version) }, Work::new());
    saga.go_on(now);
    while let Some(name) = saga.live.keys().next().cloned() {
        if saga.message(&name).is_some() {
            saga.is_acked(&name, OUTPUT, now);
        } else {
            let call = CompleteStep { step: name, ..CompleteStep::default() };
            assert_eq!(saga.hear(&call, &StepResult::Done(OUTPUT), now), Told::Completed { duplicate: false });
        }
    }
    note(&mut work, &saga);
    work
}

fn edit(dice: &mut Dice, definition: &mut SagaDefinition) {
    let at = dice.below(definition.steps.len());
    let old = definition.steps[at].clone();
    let when = condition(dice, &definition.steps[..at], &old.parent);
    let step = &mut definition.steps[at];
    match dice.below(10) {
        0 | 1 => {
            let at = at + dice.below(2);
            add(dice, definition, at);
        }
        2 => definition.steps.retain(|step| step.name != old.name && step.parent != old.name),
        3 | 4 if old.kind() == StepKind::Queue => step.queue = dice.pick(&QUEUES).into(),
        3 | 4 if old.kind() == StepKind::Each => step.each = dice.pick(&["input.two", "input.none"]).into(),
        3..=5 => step.publish = dice.pick(&TOPICS).into(),
        _ => step.when = when,
    }
}

/// Adds a step, or a list with its inner steps. Within a list, it adds an inner step.
fn add(dice: &mut Dice, definition: &mut SagaDefinition, at: usize) {
    let parent = definition.steps.get(at).map(|step| step.parent.clone()).unwrap_or_default();
    let when = condition(dice, &definition.steps[..at], &parent);
    let mut step = SagaStep { name: unused_name(dice, definition), when, parent, ..SagaStep::default() };
    if step.parent.is_empty() {
        step.publish = dice.pick(&TOPICS).into();
        step.after = after(&[]).filter(|_| dice.one_in(8));
    }
    match if step.parent.is_empty() { dice.below(8) } else { usize::MAX } {
        0 => step.publish = "paid".into(),
        1 | 2 => step.signal = true,
        3 => step.each = dice.pick(&["input.two", "input.two", "input.none"]).into(),
        _ => step.queue = dice.pick(&QUEUES).into(),
    }
    definition.steps.insert(at, step.clone());
    for nth in (1..3).filter(|_| !step.each.is_empty()) {
        let (name, when) = (unused_name(dice, definition), condition(dice, &definition.steps[..at + nth], &step.name));
        let queue = dice.pick(&QUEUES).into();
        definition
            .steps
            .insert(at + nth, SagaStep { name, when, queue, parent: step.name.clone(), ..SagaStep::default() });
    }
}

/// It reads the input, the item or one of the steps above, and now and then something that is missing.
fn condition(dice: &mut Dice, above: &[SagaStep], parent: &str) -> String {
    let step = above.get(dice.below(above.len().max(1))).map_or("a", |step| &step.name);
    match dice.below(14) {
        0..=3 if !parent.is_empty() => dice.pick(&["item.gift", "not item.gift"]).into(),
        0..=4 => String::new(),
        5 | 6 => "input.yes".into(),
        7..=9 => "input.no".into(),
        10 | 11 => format!("steps.{step}.{}", dice.pick(&["done", "skipped"])),
        _ => format!("steps.{step}.output.{}", dice.pick(&["yes", "no", "missing"])),
    }
}
