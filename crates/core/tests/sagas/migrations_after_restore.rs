//! Random migrations of restored sagas. The model does not know their checks, so the invariants and the workers' own books judge them.

use std::collections::BTreeSet;

use ticketrail_core::command::{
    Ack, CancelSaga, Command, CompleteStep, Receive, RetryStep, SagaDefinition, SagaVerb, StartSaga, StepResult,
    UseFormat, Verdict,
};
use ticketrail_core::query::{SagaInfo, SagaPhase, SagaStepState};
use ticketrail_core::reply::{Answered, MigrationOutcome, SettleOutcome};
use ticketrail_core::{Answer, Query};

use crate::dice::Dice;
use crate::sagas::edits::{INPUT, draw, edit};
use crate::sagas::histories::{Done, change, settle};
use crate::sagas::migrate::request;
use crate::sagas::migrations::{act, for_each_seed, output, verdict};
use crate::sagas::model::split;
use crate::sagas::world::{World, key, queue};

#[test]
fn a_restored_saga_that_has_moved_ends_with_its_effects_accounted_for() {
    let cases = super::cases(300).cases;
    let (mut accepted, mut halted) = (0, 0);
    for_each_seed(cases, |seed| {
        let mut history = History::new(seed)?;
        let played = history.play();
        (accepted, halted) = (accepted + history.accepted, halted + history.halted);
        played.map_err(|wrong| history.world.with_transcript(wrong))
    });
    println!("{cases} histories: {accepted} migrations were accepted, and {halted} of them left a halted saga");
    assert!(accepted >= cases / 2 && halted >= cases / 10);
}

struct History {
    world: World,
    dice: Dice,
    definition: SagaDefinition,
    /// The steps that workers have acked since the restore, and whether it was their undo.
    acked: BTreeSet<(String, bool)>,
    accepted: u32,
    halted: u32,
}

impl History {
    /// A saga that has come some way, and is restored.
    fn new(seed: u32) -> Result<Self, String> {
        let mut dice = Dice::new(seed.into());
        let (mut world, definition) = (World::in_format(UseFormat::newest())?, draw(&mut dice));
        world.store(definition.clone())?;
        change(&mut world, SagaVerb::Start(StartSaga { input: INPUT.into(), ..StartSaga::default() }))?;
        for _ in 0..dice.below(4) {
            act(&mut world, &mut dice)?;
        }
        world.is_modelled = false;
        world.restore(0)?;
        Ok(Self { world, dice, definition, acked: BTreeSet::new(), accepted: 0, halted: 0 })
    }

    fn play(&mut self) -> Done {
        for _ in 0..3 {
            for _ in 0..self.dice.below(3) {
                self.meddle()?;
            }
            let target = edit(&mut self.dice, &self.definition);
            let command = request(self.world.store(target.clone())?, &["o-1"]);
            let result = self.world.migrate(&command)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
            if result.outcome() == MigrationOutcome::Migrated {
                self.definition = target;
                (self.accepted, self.halted) = (self.accepted + 1, self.halted + u32::from(result.halted));
            }
        }
        for round in 0..40 {
            self.work(false)?;
            self.help(round > 20)?;
        }
        self.judge()
    }

    fn info(&self) -> Result<SagaInfo, String> {
        self.world.info_with_items(&key("o-1"))?.ok_or("expected a saga".into())
    }

    fn meddle(&mut self) -> Done {
        match self.dice.below(6) {
            0 => self.cancel(false),
            1 => self.help(false),
            _ => self.work(true),
        }
    }

    fn cancel(&mut self, force: bool) -> Done {
        change(&mut self.world, SagaVerb::Cancel(CancelSaga { reason: String::new(), force })).map(drop)
    }

    /// Workers with inboxes answer all that is ready. Only `fickle` ones may fail, or lack an inbox.
    fn work(&mut self, fickle: bool) -> Done {
        let steps = self.definition.steps.iter().flat_map(|step| [&step.queue, &step.undo]);
        for name in steps.cloned().collect::<BTreeSet<_>>() {
            if name.is_empty() || self.world.messages(&name)?.is_empty() {
                continue;
            }
            let answers_checks = !(fickle && self.dice.one_in(5));
            let receive = Receive { queues: vec![queue(&name)], max: 1, answers_checks, ..Receive::default() };
            let Ok(Answered::Received(received)) = self.world.play(Command::Receive(receive))? else { continue };
            let Answer::Deliveries(mut deliveries) = self.world.ask(&Query::Deliver(received))? else { continue };
            let Some((token, of)) = deliveries.pop().and_then(|one| Some((one.token, one.saga?))) else { continue };
            let work = (of.message.step, of.message.undo);
            if !of.check && self.acked.contains(&work) {
                return Err(format!("{work:?} is sent again after its ack"));
            }
            let ack = Verdict::Ack(Ack { output: output(&work.0, &mut self.dice) });
            let said = if fickle { verdict(&work.0, &mut self.dice) } else { ack };
            if matches!(settle(&mut self.world, &token, said)?, SettleOutcome::Acked(_)) && !of.check {
                self.acked.insert(work);
            }
        }
        Ok(())
    }

    /// Signals come, time passes, and an operator retries what is stuck, or in the end cancels by force.
    fn help(&mut self, force: bool) -> Done {
        let info = self.info()?;
        if matches!(info.phase, SagaPhase::Completed | SagaPhase::Compensated) {
            return Ok(());
        }
        for step in info.steps {
            let name = step.name.clone();
            let result = Some(StepResult::Done(output(&name, &mut self.dice)));
            let verb = if step.state == SagaStepState::Stuck && !(force && step.items.is_none()) {
                SagaVerb::Retry(RetryStep { step: name, reason: String::new() })
            } else if step.state == SagaStepState::Stuck {
                self.cancel(true)?;
                let failed = Some(StepResult::Failed(Default::default()));
                SagaVerb::Complete(CompleteStep {
                    step: name,
                    result: failed,
                    give_up: true,
                    ..CompleteStep::default()
                })
            } else if step.state == SagaStepState::Live && step.signal {
                SagaVerb::Complete(CompleteStep { step: name, result, ..CompleteStep::default() })
            } else {
                continue;
            };
            change(&mut self.world, verb)?;
        }
        self.world.pass(5_000)
    }

    /// By its last version, a compensated saga has undone all that was done.
    fn judge(&self) -> Done {
        let info = self.info()?;
        for (name, _) in self.acked.iter().filter(|(_, undo)| !undo) {
            let step = self.definition.steps.iter().find(|step| step.name == split(name).0);
            let has_undo = !step.ok_or(format!("{name} was done, and is gone"))?.undo.is_empty();
            if (info.phase == SagaPhase::Compensated && has_undo) != self.acked.contains(&(name.clone(), true)) {
                return Err(format!("{name} was done, and its undo does not agree with {:?}", info.phase));
            }
        }
        let has_ended = matches!(info.phase, SagaPhase::Completed | SagaPhase::Compensated);
        if has_ended { Ok(()) } else { Err(format!("it does not end: {info:?}")) }
    }
}
