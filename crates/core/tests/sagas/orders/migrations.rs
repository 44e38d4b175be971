//! Sagas that move to another version: each rule, and each cause of a refusal. [`World::migrate`] compares every answer with its dry
//! run, and checks that a refusal changes nothing.

mod branches;
mod ended;
mod events;
mod foresight;
mod lists;
mod lost_work;
mod marked;
mod messages;
mod repeat_windows;
mod repeats;
mod requests;
mod resent;
mod steps;
mod stuck;
mod undos;
mod versions;

use ticketrail_core::command::MigrateSaga;
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Failed, Live, Pending, Skipped, Stuck, Undoing, Undone, Unknown};
use ticketrail_core::reply::{MigrationCause, MigrationOutcome, SagaMigration};

use super::*;
use crate::sagas::histories::{cancel, complete, do_one, end, receive, retry, settle, shows};
use crate::sagas::migrate::request;

const PAY: &str = "payment.hold";
const VOID: &str = "payment.void";
const RESERVE: &str = "stock.reserve";
const RELEASE: &str = "stock.release";

/// A worker's step without an undo, whose queue has its name.
fn plain(name: &str) -> SagaStep {
    step(name, name, "")
}

fn without_undo(step: SagaStep) -> SagaStep {
    SagaStep { undo: String::new(), ..step }
}

fn in_queue(name: &str, step: SagaStep) -> SagaStep {
    SagaStep { queue: name.into(), ..step }
}

fn undone_in(queue: &str, step: SagaStep) -> SagaStep {
    SagaStep { undo: queue.into(), ..step }
}

fn optional(step: SagaStep) -> SagaStep {
    SagaStep { optional: true, ..step }
}

fn behind(steps: &[&str], step: SagaStep) -> SagaStep {
    SagaStep { after: after(steps), ..step }
}

/// The same steps, each with another number: a new one, which comes last and is done at once, is written above them.
fn renumbered(mut steps: Vec<SagaStep>) -> Vec<SagaStep> {
    let last = steps.iter().rfind(|step| step.parent.is_empty()).map(|step| step.name.clone()).unwrap_or_default();
    steps[0].after = after(&[]);
    steps.insert(0, behind(&[&last], step("archive", "", "")));
    steps
}

fn rejected() -> Verdict {
    Verdict::Reject(failure("NO"))
}

/// A saga whose first step is the payment, which is done.
fn paid(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = started(steps, ORDER)?;
    do_one(&mut world, PAY)?;
    Ok(world)
}

fn results(world: &mut World, command: &MigrateSaga) -> Result<Vec<SagaMigration>, String> {
    world.migrate(command)?.map_err(|refusal| format!("{refusal:?}"))
}

/// Stores the next version, and tries to move `o-1` to it.
pub(super) fn migrate(world: &mut World, target: SagaDefinition) -> Result<SagaMigration, String> {
    let version = world.store(target)?;
    Ok(results(world, &request(version, &["o-1"]))?.remove(0))
}

#[track_caller]
fn moves(world: &mut World, steps: Vec<SagaStep>) -> Result<SagaMigration, String> {
    let result = migrate(world, definition(steps))?;
    assert_eq!(result.outcome(), MigrationOutcome::Migrated, "{result:?}");
    Ok(result)
}

/// The same for a target that changes both the past and the future.
#[track_caller]
fn moves_if_allowed(world: &mut World, steps: Vec<SagaStep>) -> Done {
    let command = MigrateSaga { allow_branch_changes: true, ..request(world.store(definition(steps))?, &["o-1"]) };
    let result = results(world, &command)?.remove(0);
    assert_eq!(result.outcome(), MigrationOutcome::Migrated, "{result:?}");
    Ok(())
}

#[track_caller]
fn stays(world: &mut World, steps: Vec<SagaStep>, cause: MigrationCause, step: &str) -> Done {
    let result = migrate(world, definition(steps))?;
    let said = (result.outcome(), result.cause, result.step.as_str());
    assert_eq!(said, (MigrationOutcome::Refused, Some(cause.into()), step), "{result:?}");
    assert!(!result.text.is_empty() && result.text.contains(step), "{result:?}");
    Ok(())
}

/// The outputs that a message carries, each as `step: output`.
fn outputs(delivery: &Delivery) -> Vec<String> {
    let outputs = delivery.saga.iter().flat_map(|of| &of.outputs);
    outputs.map(|of| format!("{}: {}", of.step, String::from_utf8_lossy(&of.output))).collect()
}

/// Starts another saga with the usual input.
fn start_other(world: &mut World, saga: ticketrail_core::command::SagaKey) -> Done {
    let verb = Some(SagaVerb::Start(StartSaga { input: ORDER.into(), ..StartSaga::default() }));
    let change = ticketrail_core::command::SagaChange { saga: Some(saga), verb };
    world.play(commit(vec![change], vec![], true))?.map(drop).map_err(|refusal| format!("{refusal:?}"))
}
