//! "A saga moves to another version only if that version could have reached the saga's state by itself": for random definitions,
//! edits and moments. Before and after each move the model explains every entry, and in the end the judge looks at the whole history.
//!
//! `--nocapture` shows how many states were reachable and yet refused.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, CancelSaga, Command, CompleteStep, Failure, MigrateSaga, Receive, Release, Retry, RetryStep, SagaDefinition,
    SagaStep, SagaVerb, StartSaga, StepKind, StepResult, UseFormat, Verdict,
};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{MigrationOutcome, SagaMigration};

use crate::dice::Dice;
use crate::sagas::edits::{INPUT, draw, edit};
use crate::sagas::histories::{Done, after, change, definition, settle, step};
use crate::sagas::migrate::request;
use crate::sagas::model::{Awaits, Now, Saga, Steps, split};
use crate::sagas::reachable::{Reach, reachable};
use crate::sagas::story::finish;
use crate::sagas::world::{World, queue};

/// States that a search may visit. To show that a state is out of reach takes all of them, and serves only the statistics.
const STATES_IF_ACCEPTED: usize = 50_000;
const STATES_IF_REFUSED: usize = 1_000;

/// So many failing histories are shown.
const SHOWN: usize = 20;

/// The queue to which the undo of each undone step has gone.
type UndoQueues = BTreeMap<String, String>;

/// How often something was met.
#[derive(Default)]
struct Tally(BTreeMap<String, u32>);

impl Tally {
    fn count(&mut self, what: &str) {
        *self.0.entry(what.into()).or_default() += 1;
    }

    fn of(&self, what: &str) -> u32 {
        self.0.get(what).copied().unwrap_or_default()
    }
}

#[test]
fn each_accepted_migration_gives_a_state_that_the_target_reaches() {
    let cases = super::cases(600).cases;
    let mut tally = Tally::default();
    for_each_seed(cases, |seed| play(seed, &mut tally));
    let (accepted, refused) = (tally.of("accepted"), tally.of("reachable, but refused"));
    let share = f64::from(100 * refused) / f64::from(accepted + refused);
    println!("{cases} histories: {share:.1} % of the reachable states were refused\n{:#?}", tally.0);
    assert!(accepted >= cases / 2 && refused < accepted, "{accepted} were accepted, and {refused} refused");
    for (what, _) in moments(&super::model_of(&definition(Vec::new())), &SagaMigration::default()) {
        assert!(tally.of(what) >= cases / 200, "too few were {what}");
    }
}

/// Plays all seeds, and shows the shortest histories that fail.
pub(super) fn for_each_seed(cases: u32, mut play: impl FnMut(u32) -> Done) {
    let wrong = |seed| {
        let played = catch_unwind(AssertUnwindSafe(|| play(seed))).unwrap_or(Err("it panics".into()));
        played.err().map(|wrong| format!("seed {seed}: {wrong}"))
    };
    let mut failed: Vec<String> = (0..cases).filter_map(wrong).collect();
    failed.sort_by_key(String::len);
    assert!(
        failed.is_empty(),
        "{} histories fail:\n\n{}",
        failed.len(),
        failed[..failed.len().min(SHOWN)].join("\n\n")
    );
}

/// One saga, and up to three versions after its first.
fn play(seed: u32, tally: &mut Tally) -> Done {
    let dice = &mut Dice::new(seed.into());
    let mut world = World::in_format(UseFormat::newest())?;
    world.store(draw(dice))?;
    change(&mut world, SagaVerb::Start(StartSaga { input: INPUT.into(), ..StartSaga::default() }))?;
    let (mut late, mut undone_in) = (Steps::new(), UndoQueues::new());
    for _ in 0..3 {
        for _ in 0..dice.below(8) {
            // Small sagas end soon, so most acts that would end this one are left out.
            let mut next = world.clone();
            act(&mut next, dice)?;
            if !next.sagas[0].has_ended() || dice.one_in(8) {
                world = next;
            }
        }
        let target = edit(dice, &world.sagas[0].definition);
        migrate(&mut world, &target, &mut late, &mut undone_in, tally).map_err(|wrong| world.with_transcript(wrong))?;
        if world.sagas[0].has_ended() {
            break;
        }
    }
    for _ in 0..dice.below(10) {
        act(&mut world, dice)?;
    }
    finish(&mut world).map_err(|wrong| world.with_transcript(wrong))?;
    if world.replay()? == world.view { Ok(()) } else { Err("replay(log) is not the state".into()) }
}

fn migrate(
    world: &mut World,
    target: &SagaDefinition,
    late: &mut Steps,
    undone_in: &mut UndoQueues,
    tally: &mut Tally,
) -> Done {
    let command = request(world.store(target.clone())?, &["o-1"]);
    let command = MigrateSaga { shared_inbox: command.version == 3, ..command };
    let (before, now) = (world.sagas[0].clone(), world.now);
    for name in &before.undone {
        undone_in.entry(name.clone()).or_insert_with(|| before.step(name).undo.clone());
    }
    let foretold = world.dry_run(&command, true)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
    let result = world.migrate(&command)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
    match result.outcome() {
        MigrationOutcome::Migrated => {
            tally.count("accepted");
            moments(&before, &result).into_iter().filter(|(_, is_so)| *is_so).for_each(|(what, _)| tally.count(what));
            keeps_its_undos(&before, &world.sagas[0])?;
            late.extend(late_undos(&before, &world.sagas[0]));
            is_reachable(&world.sagas[0], late, now, tally)
        }
        MigrationOutcome::Refused => {
            let state = before.moved_to(target, command.version, now);
            let cause = result.cause().name();
            match state.map_or(Reach::No, |state| reachable(target, &state, now, STATES_IF_REFUSED)) {
                Reach::Yes => {
                    tally.count("reachable, but refused");
                    tally.count(&format!("reachable, but refused as {cause}"));
                }
                Reach::No => tally.count("refused, and out of reach"),
                Reach::Undecided => tally.count("refused, and the search was cut short"),
            }
            Ok(())
        }
        MigrationOutcome::Ended => {
            tally.count("ended");
            names_its_missed_undos(&before, target, undone_in, &foretold)
        }
        MigrationOutcome::Duplicate | MigrationOutcome::NotFound => Err(format!("expected no {result:?}")),
    }
}

/// What the accepted migrations must have met.
fn moments(before: &Saga, result: &SagaMigration) -> [(&'static str, bool); 9] {
    let messages = || before.live.keys().filter_map(|name| before.message(name));
    [
        ("accepted while compensating", before.phase == SagaPhase::Compensating),
        ("accepted while stuck", !before.stuck.is_empty()),
        ("accepted with a lease", messages().any(|message| message.lease.is_some())),
        ("accepted after an attempt", messages().any(|message| message.lease.is_none() && message.leases > 0)),
        ("accepted with an early result", before.early.keys().any(|name| !before.reached.contains(name))),
        ("accepted with items", !before.items.is_empty()),
        ("accepted, and a step started", !result.started_steps.is_empty()),
        ("accepted, and an undo started", !result.started_undos.is_empty()),
        ("accepted, and a message moved", !result.moved_steps.is_empty()),
    ]
}

/// The one exception: "if the saga is compensating, the undo is sent, even after those of earlier steps". So a state may be
/// reachable only without the undos that have come `late`.
fn is_reachable(state: &Saga, late: &Steps, now: Now, tally: &mut Tally) -> Done {
    let most = if late.is_empty() { STATES_IF_ACCEPTED } else { STATES_IF_REFUSED };
    let mut reach = reachable(&state.definition, state, now, most);
    if reach != Reach::Yes && !late.is_empty() {
        tally.count("accepted, and reachable only without its late undos");
        let state = without_undos(state.clone(), late, now);
        reach = reachable(&state.definition, &state, now, STATES_IF_ACCEPTED);
    }
    if reach == Reach::Yes { Ok(()) } else { Err(format!("the saga has moved, but is its state reachable? {reach:?}")) }
}

/// The steps that have gained an undo while their saga compensates.
fn late_undos(before: &Saga, after: &Saga) -> Steps {
    let is_late = |name: &String| before.step(name).undo.is_empty() && !after.step(name).undo.is_empty();
    let late = before.begun().into_iter().filter(|name| before.phase == SagaPhase::Compensating && is_late(name));
    late.map(|name| split(&name).0.to_owned()).collect()
}

fn without_undos(mut saga: Saga, steps: &Steps, now: Now) -> Saga {
    let stays = |name: &String| !steps.contains(split(name).0);
    saga.definition.steps.iter_mut().filter(|step| !stays(&step.name)).for_each(|step| step.undo.clear());
    saga.live.retain(|name, live| stays(name) || !live.undo);
    for set in [&mut saga.undone, &mut saga.stuck, &mut saga.given_up] {
        set.retain(stays);
    }
    saga.go_on(now);
    saga
}

/// Whether a worker, or somebody in its place, may have carried a step out that is not undone.
fn has_effect(saga: &Saga, name: &str) -> bool {
    let is_early = matches!(saga.early.get(name), Some(StepResult::Done(_)));
    let is_given_up = saga.given_up.contains(name) || saga.given_up.contains(&saga.step(name).parent);
    (saga.done.contains(name) || saga.may_have_run(name) || is_early) && !saga.undone.contains(name) && !is_given_up
}

/// A version without the undo could have reached the state, but the effect would stay for ever.
fn keeps_its_undos(before: &Saga, after: &Saga) -> Done {
    let is_confirmed = before.pivot().is_some_and(|pivot| before.counts_as_done(&pivot));
    let loses_it = |name: &String| !before.step(name).undo.is_empty() && after.step(name).undo.is_empty();
    match before.begun().into_iter().find(|name| !is_confirmed && has_effect(before, name) && loses_it(name)) {
        Some(name) => Err(format!("{name} may need its undo, and has lost it")),
        None => Ok(()),
    }
}

/// "The dry run lists each one in which the target would have sent an undo, with that step's output."
fn names_its_missed_undos(
    saga: &Saga,
    target: &SagaDefinition,
    undone_in: &UndoQueues,
    foretold: &SagaMigration,
) -> Done {
    for name in saga.all_steps() {
        let was = saga.step(&name);
        let is = target.steps.iter().find(|is| (&is.name, &is.parent) == (&was.name, &was.parent));
        let Some(is) = is.filter(|_| was.kind() == StepKind::Queue) else { continue };
        let is_to_undo = match saga.phase {
            SagaPhase::Compensated => has_effect(saga, &name) || saga.undone.contains(&name),
            SagaPhase::Running | SagaPhase::Compensating | SagaPhase::Completed => saga.unknown.contains(&name),
        };
        let is_missed = is_to_undo && !is.undo.is_empty() && is.undo != *undone_in.get(&name).unwrap_or(&was.undo);
        let listed = foretold.missed_undos.iter().find(|missed| missed.step == name);
        let expected = is_missed.then_some((&is.undo, saga.unknown.contains(&name)));
        // An undo that an operator has given up may be listed too.
        if !saga.given_up.contains(&name) && !saga.given_up.contains(&was.parent) {
            super::compare::equal(
                &format!("the missed undo of {name}"),
                &expected,
                &listed.map(|missed| (&missed.queue, missed.unknown)),
            )?;
        }
    }
    Ok(())
}

/// A worker, an operator or the clock does something, mostly to a step that is open.
pub(super) fn act(world: &mut World, dice: &mut Dice) -> Done {
    let saga = world.sagas[0].clone();
    let open: Vec<&str> = saga.live.keys().chain(&saga.stuck).map(String::as_str).collect();
    let all = saga.all_steps();
    let name = match dice.below(20) {
        _ if open.is_empty() => return Ok(()),
        0 => return change(world, SagaVerb::Cancel(CancelSaga::default())).map(drop),
        1 => return world.pass(dice.pick(&[5_000, 20_000])),
        2 | 3 => return call(world, dice.pick(&all.iter().map(String::as_str).collect::<Vec<_>>()), dice),
        _ => dice.pick(&open),
    };
    match saga.live.get(name).map(|live| &live.awaits) {
        Some(Awaits::Worker(message)) => {
            if message.lease.is_none() {
                let queues = vec![queue(&message.queue)];
                let _ =
                    world.play(Command::Receive(Receive { queues, max: 1, lease_ms: 30_000, ..Receive::default() }))?;
            }
            let lease = world.sagas[0].message(name).and_then(|message| message.lease.clone());
            match lease.filter(|_| message.lease.is_some() || !dice.one_in(4)) {
                Some(lease) => settle(world, &lease.token, verdict(name, dice)).map(drop),
                None => Ok(()),
            }
        }
        Some(Awaits::Time(_)) => world.pass(10_000),
        None if dice.one_in(2) => Ok(()),
        None if dice.one_in(2) => {
            change(world, SagaVerb::Retry(RetryStep { step: name.into(), reason: String::new() })).map(drop)
        }
        Some(Awaits::Signal) | None => call(world, name, dice),
    }
}

/// Somebody completes a step or its undo, fails it, or gives it up.
fn call(world: &mut World, name: &str, dice: &mut Dice) -> Done {
    let saga = &world.sagas[0];
    let (undo, fails) = (saga.phase == SagaPhase::Compensating || saga.is_at_undo(name), dice.one_in(3));
    let result = Some(if fails { StepResult::Failed(failure()) } else { StepResult::Done(output(name, dice)) });
    let give_up = fails && (saga.stuck.contains(name) || saga.has_stuck_item(name));
    let call = CompleteStep { step: name.into(), result, undo, give_up, reason: "by hand".into() };
    change(world, SagaVerb::Complete(call)).map(drop)
}

pub(super) fn verdict(name: &str, dice: &mut Dice) -> Verdict {
    match dice.below(14) {
        0 | 1 => Verdict::Retry(Retry { failure: Some(failure()), delay_ms: Some(dice.pick(&[0, 0, 8_000])) }),
        2 => Verdict::Release(Release::default()),
        3 | 4 => Verdict::Reject(failure()),
        5 => Verdict::NoEffect(failure()),
        _ => Verdict::Ack(Ack { output: output(name, dice) }),
    }
}

/// No two steps have the same one. Now and then it lacks what conditions read.
pub(super) fn output(name: &str, dice: &mut Dice) -> Bytes {
    let (plain, index) = split(name);
    let ok = dice.pick(&["true", "true", "true", "false", "null"]);
    format!(r#"{{"of": "{plain}", "item": {}, "ok": {ok}}}"#, index.unwrap_or_default()).into()
}

fn failure() -> Failure {
    Failure { code: "NO".into(), text: "not now".into() }
}

/// A search that found every state would prove nothing.
#[test]
fn the_search_tells_what_is_out_of_reach() -> Done {
    let now = Now {
        knows_orders: true,
        gives_up_explicitly: true,
        gives_up_strictly: true,
        limits_running_work: true,
        ..Now::default()
    };
    let (fraud, pay) = (step("fraud", "fraud", ""), step("pay", "pay", "void"));
    let (courier, ship) = (SagaStep { optional: true, ..step("courier", "courier", "") }, step("ship", "ship", ""));
    let mut saga = super::model_of(&definition(vec![pay.clone(), courier.clone(), ship.clone()]));
    saga.go_on(now);
    saga.is_acked("pay", Bytes::new(), now);
    saga.fails("courier", true, now);
    saga.go_on(now);
    let beside = SagaStep { after: after(&[]), ..fraud.clone() };
    for (steps, expected) in [
        (vec![pay.clone(), courier.clone(), ship.clone(), beside], Reach::Yes),
        (vec![courier.clone(), pay.clone(), ship.clone()], Reach::Yes),
        (vec![fraud, pay.clone(), courier.clone(), ship.clone()], Reach::No),
        (vec![ship.clone(), pay.clone(), courier.clone()], Reach::No),
        (vec![pay.clone(), step("courier", "courier", ""), ship.clone()], Reach::No),
        (vec![SagaStep { pivot: true, undo: String::new(), ..pay }, courier, ship], Reach::No),
    ] {
        let target = definition(steps);
        assert_eq!(
            reachable(&target, &saga.moved_to(&target, 2, now)?, now, STATES_IF_ACCEPTED),
            expected,
            "{target:?}"
        );
    }
    Ok(())
}
