//! Golden scripts: one behaviour of sagas each, reading like a transcript. `UPDATE_GOLDENFILES=1` writes the answers anew;
//! read them before committing. The naive model explains every answer here too, and each log is replayed at its end.
//!
//! `step` lines make the next definition, `define` stores it. A saga is named by its id; `o-1/shadow` is its shadow.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use bytes::Bytes;
use goldenscript::{ArgumentConsumer, Context};
use ticketrail_core::command::{
    Ack, CancelSaga, Command, CompleteStep, DeleteQueue, DeleteSaga, Extend, Failure, PurgeQueue, PutSaga, Receive,
    Release, Retry, RetryPolicy, RetryStep, SagaAfter, SagaChange, SagaDefinition, SagaEnd, SagaKey, SagaName,
    SagaReview, SagaStep, SagaVerb, Settle, StartSaga, StepResult, UseFormat, Verdict,
};
use ticketrail_core::query::{SagaFilter, SagaPhase, SagaStepInfo};

use crate::sagas::story::commit;
use crate::sagas::tell;
use crate::sagas::world::{BEFORE_CHECKS, World, key, queue};
use crate::words::{at, millis, need, span};

type Said = Result<String, Box<dyn Error>>;

macro_rules! scripts {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() -> std::io::Result<()> {
                run(concat!("tests/sagas/golden/", stringify!($name)))
            }
        )*

        /// A script that no test runs would be a lie.
        #[test]
        fn every_script_is_run() -> std::io::Result<()> {
            let mut found = Vec::new();
            for entry in std::fs::read_dir("tests/sagas/golden")? {
                found.push(entry?.file_name().to_string_lossy().into_owned());
            }
            found.sort();
            assert_eq!(found, [$(stringify!($name)),*]);
            Ok(())
        }
    };
}

scripts! {
    cancel_before_the_start
    cancel_gives_a_minute
    definitions_are_checked
    definitions_have_versions
    done_step_by_step
    failure_undoes_in_reverse
    marked_sagas_need_proof
    pivot_is_the_point_of_no_return
    queues_are_purged_and_deleted
    shadows_send_nothing
    signals_may_come_early
    stuck_steps_need_a_person
    windows_and_pauses
}

/// A script has the answers of the oldest format. The newest one gives the same, but for steps that no worker ever had.
fn run(path: &str) -> std::io::Result<()> {
    let mut runner = ScriptRunner::new(World::new()).map_err(std::io::Error::other)?;
    goldenscript::run(&mut runner, path)?;
    let script = std::fs::read_to_string(path)?;
    let format = if script.contains("\nrestore ") { BEFORE_CHECKS } else { UseFormat::newest() };
    let mut runner = ScriptRunner::new(World::in_format(format)).map_err(std::io::Error::other)?;
    let newest = goldenscript::generate(&mut runner, &script)?;
    // A restore raises the format, so a script with one shows such steps as cancelled in both runs.
    let newest = if script.contains("\nrestore ") { newest } else { newest.replace(": Cancelled\n", ": Failed\n") };
    assert_eq!(newest, script, "in the newest format");
    Ok(())
}

struct ScriptRunner {
    world: World,
    /// The steps of the next definition.
    steps: Vec<SagaStep>,
    /// The last lease of each step, by saga and name.
    tokens: BTreeMap<(SagaKey, String), Bytes>,
}

impl goldenscript::Runner for ScriptRunner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _context: &Context) -> Said {
        let mut args = command.consume_args();
        let said = self.carry_out(&command.name, &mut args)?;
        args.reject_next()?;
        Ok(said)
    }

    fn end_script(&mut self) -> Result<(), Box<dyn Error>> {
        if self.world.replay()? == self.world.view { Ok(()) } else { Err("replay(log) is not the state".into()) }
    }
}

fn saga(name: &str) -> SagaKey {
    match name.strip_suffix("/shadow") {
        Some(id) => SagaKey { shadow: true, ..key(id) },
        None => key(name),
    }
}

fn failure() -> Failure {
    Failure { code: "CLOSED".into(), text: "the store is closed".into() }
}

impl ScriptRunner {
    fn new(world: Result<World, String>) -> Result<Self, String> {
        Ok(Self { world: world?, steps: Vec::new(), tokens: BTreeMap::new() })
    }

    fn carry_out(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Said {
        match name {
            "step" => {
                self.steps.push(step(args)?);
                return Ok(String::new());
            }
            "advance" => {
                self.world.pass(millis(need(args, "a duration")?)?)?;
                return Ok(String::new());
            }
            // No node leads for so long: the lease clock stands still.
            "outage" => {
                self.world.outage(millis(need(args, "a duration")?)?)?;
                return Ok(String::new());
            }
            "restore" => return self.restore(millis(need(args, "a duration")?)?),
            "show" => return self.show(&saga(need(args, "a saga")?)),
            "events" => return self.events(&saga(need(args, "a saga")?)),
            "list" => return self.list(args),
            "messages" => return self.messages(need(args, "a queue")?),
            _ => {}
        }
        let command = self.command(name, args)?;
        self.play(command)
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let namespace = || String::from("shop");
        Ok(match name {
            "define" => Command::PutSaga(PutSaga { namespace: namespace(), definition: Some(self.definition(args)?) }),
            "forget" => {
                let saga = SagaName { namespace: namespace(), name: need(args, "a definition")?.into() };
                Command::DeleteSaga(DeleteSaga { saga: Some(saga) })
            }
            "receive" => {
                let queues = vec![queue(need(args, "a queue")?)];
                let lease_ms = args.take_key("lease").map_or(Ok(0), millis)?;
                Command::Receive(Receive { queues, max: 1_000, lease_ms, ..Receive::default() })
            }
            "purge" => Command::PurgeQueue(PurgeQueue { queue: Some(queue(need(args, "a queue")?)) }),
            "delete" => Command::DeleteQueue(DeleteQueue { queue: Some(queue(need(args, "a queue")?)) }),
            "ack" | "nack" | "reject" | "no-effect" | "release" | "extend" => self.settle(name, args)?,
            _ => {
                let saga = saga(need(args, "a saga")?);
                commit(vec![SagaChange { saga: Some(saga), verb: Some(self.verb(name, args)?) }], vec![], false)
            }
        })
    }

    fn verb(&self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<SagaVerb, Box<dyn Error>> {
        let reason = String::from(args.take_key("reason").unwrap_or_default());
        let is_undo = |args: &mut ArgumentConsumer<'_>| args.take_key("undo") == Some("yes");
        Ok(match name {
            "start" => SagaVerb::Start(StartSaga {
                input: Bytes::copy_from_slice(args.next_pos().unwrap_or("order").as_bytes()),
                search_keys: args.take_key("search").into_iter().map(str::to_owned).collect(),
                deadline_at_ms: match args.take_key("deadline") {
                    Some(time) => self.world.now.cluster + millis(time)?,
                    None => 0,
                },
                ..StartSaga::default()
            }),
            "complete" => {
                let step = need(args, "a step")?.into();
                let output = Bytes::copy_from_slice(args.next_pos().unwrap_or_default().as_bytes());
                let undo = is_undo(args);
                SagaVerb::Complete(CompleteStep {
                    step,
                    result: Some(StepResult::Done(output)),
                    reason,
                    undo,
                    give_up: false,
                })
            }
            "fail" | "give-up" => {
                let step = need(args, "a step")?.into();
                // Older formats have only the failure.
                let give_up = name == "give-up" && self.world.now.gives_up_explicitly;
                let undo = is_undo(args);
                SagaVerb::Complete(CompleteStep {
                    step,
                    result: Some(StepResult::Failed(failure())),
                    reason,
                    undo,
                    give_up,
                })
            }
            "retry" => SagaVerb::Retry(RetryStep { step: need(args, "a step")?.into(), reason }),
            "cancel" => SagaVerb::Cancel(CancelSaga { reason, force: args.take_key("force") == Some("yes") }),
            _ => return Err(format!("no command {name:?}").into()),
        })
    }

    /// A worker settles the last lease of a step. With `skip`, it completes another step in the same commit.
    fn settle(&self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<Command, Box<dyn Error>> {
        let (saga, step) = (saga(need(args, "a saga")?), need(args, "a step")?);
        let token = self.tokens.get(&(saga.clone(), step.to_owned())).ok_or(format!("{step} was never received"))?;
        let verdict = match name {
            "ack" => {
                Verdict::Ack(Ack { output: Bytes::copy_from_slice(args.next_pos().unwrap_or_default().as_bytes()) })
            }
            "nack" => Verdict::Retry(Retry { failure: Some(failure()), delay_ms: Some(60_000) }),
            "reject" => Verdict::Reject(failure()),
            "no-effect" => Verdict::NoEffect(failure()),
            "release" => Verdict::Release(Release::default()),
            _ => Verdict::Extend(Extend { lease_ms: 600_000, overdue: false }),
        };
        let skip = args.take_key("skip").map(|step| {
            let result = Some(StepResult::Done(Bytes::new()));
            let verb = SagaVerb::Complete(CompleteStep { step: step.into(), result, ..CompleteStep::default() });
            SagaChange { saga: Some(saga.clone()), verb: Some(verb) }
        });
        let settle = Settle { token: token.clone(), verdict: Some(verdict), report: None };
        let atomic = skip.is_some();
        Ok(commit(skip.into_iter().collect(), vec![settle], atomic))
    }

    fn definition(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<SagaDefinition, Box<dyn Error>> {
        let time = |args: &mut ArgumentConsumer<'_>, key| args.take_key(key).map(millis).transpose();
        Ok(SagaDefinition {
            name: "order".into(),
            steps: std::mem::take(&mut self.steps),
            deadline_ms: time(args, "deadline")?.unwrap_or(15 * 60_000),
            cancelled: Some(SagaEnd { status: "CANCELLED".into(), publish: String::new() }),
            review: Some(SagaReview {
                status: "NEEDS_REVIEW".into(),
                owner: "orders-team".into(),
                queue: "orders.review".into(),
                after_ms: time(args, "review")?,
            }),
            retention_ms: time(args, "retention")?,
            id_retention_ms: time(args, "id_retention")?,
            events: None,
            search: Vec::new(),
        })
    }

    fn play(&mut self, command: Command) -> Said {
        let known = self.world.tokens.len();
        let answered = self.world.play(command)?;
        let mut said = String::new();
        for token in &self.world.tokens[known..] {
            let owner = self.world.sagas.iter().find_map(|saga| Some((saga, saga.leased_with(token)?)));
            let (saga, step) = owner.ok_or("a lease of no step")?;
            let undo = if saga.live.get(&step).is_some_and(|live| live.undo) { "undo " } else { "" };
            writeln!(said, "{undo}{step} of {}", saga.key.id)?;
            self.tokens.insert((saga.key.clone(), step), token.clone());
        }
        Ok(if said.is_empty() { tell::answer(&answered) } else { said })
    }

    /// The cluster is lost, and restored as it is now, `ms` later.
    fn restore(&mut self, ms: u64) -> Said {
        let mut said = String::new();
        for saga in self.world.restore(ms)? {
            writeln!(said, "marked {}{}", saga.key.id, if saga.overdue { ", overdue" } else { "" })?;
        }
        self.world.outage(ms)?;
        Ok(said)
    }

    fn show(&self, key: &SagaKey) -> Said {
        let Some(info) = self.world.info(key)? else { return Ok("no such saga".into()) };
        let mut said = format!("{:?} since {}", info.phase, at(info.phase_since.0));
        if !info.status.is_empty() {
            write!(said, ", {}", info.status)?;
        }
        if let Some(deadline) = info.deadline {
            write!(said, ", deadline {}", at(deadline.0))?;
        }
        if let Some(cause) = info.halted_by {
            write!(said, ", halted by {cause:?}")?;
        }
        said.push('\n');
        for step in &info.steps {
            writeln!(said, "  {}", say_step(step))?;
        }
        Ok(said)
    }

    fn events(&self, key: &SagaKey) -> Said {
        let Some(info) = self.world.info(key)? else { return Ok("no such saga".into()) };
        let mut said = String::new();
        for event in &info.events {
            write!(said, "{} {:?}", at(event.at.0), event.kind)?;
            for word in [&event.step, &event.code, &event.text].into_iter().filter(|word| !word.is_empty()) {
                write!(said, " {word}")?;
            }
            said.push('\n');
        }
        Ok(said)
    }

    /// `list stuck`, `list running`, `list search=KEY`.
    fn list(&self, args: &mut ArgumentConsumer<'_>) -> Said {
        let mut filter = SagaFilter { namespace: "shop".into(), ..SagaFilter::default() };
        filter.search_key = args.take_key("search").unwrap_or_default().into();
        match args.next_pos() {
            Some("stuck") => filter.stuck = true,
            Some("running") => filter.phase = Some(SagaPhase::Running),
            Some(other) => return Err(format!("no filter {other:?}").into()),
            None => {}
        }
        let found: Vec<String> = self.world.sagas_by(filter)?.into_iter().map(|saga| saga.id).collect();
        Ok(if found.is_empty() { "none".into() } else { found.join(" ") })
    }

    fn messages(&self, name: &str) -> Said {
        let mut said = String::new();
        for message in self.world.messages(name)? {
            let body = String::from_utf8_lossy(&message.content.body).into_owned();
            let key = message.saga.map(|of| format!(" as {}", of.idempotency_key())).unwrap_or_default();
            writeln!(said, "{:?}: {body:?}{key}", message.state)?;
        }
        Ok(if said.is_empty() { "none".into() } else { said })
    }
}

/// `step payment queue=payment.authorise undo=payment.void`; `first` comes after none.
fn step(args: &mut ArgumentConsumer<'_>) -> Result<SagaStep, Box<dyn Error>> {
    let mut step = SagaStep { name: need(args, "a name")?.into(), ..SagaStep::default() };
    while let Some(word) = args.next_pos() {
        match word {
            "signal" => step.signal = true,
            "pivot" => step.pivot = true,
            "optional" => step.optional = true,
            "first" => step.after = Some(SagaAfter::default()),
            other => return Err(format!("no kind of step {other:?}").into()),
        }
    }
    let mut text = |key| String::from(args.take_key(key).unwrap_or_default());
    (step.queue, step.undo, step.status) = (text("queue"), text("undo"), text("status"));
    if let Some(after) = args.take_key("after") {
        step.after = Some(SagaAfter { steps: after.split(',').map(str::to_owned).collect() });
    }
    step.window_ms = args.take_key("window").map_or(Ok(0), millis)?;
    step.wait_ms = args.take_key("wait").map_or(Ok(0), millis)?;
    if let Some(attempts) = args.take_key("attempts") {
        step.retry = Some(RetryPolicy { max_attempts: Some(attempts.parse()?), ..RetryPolicy::default() });
    }
    Ok(step)
}

fn say_step(step: &SagaStepInfo) -> String {
    let mut said = format!("{}: {:?}", step.name, step.state);
    if let Some(since) = step.since {
        said.push_str(&format!(" since {}", at(since.0)));
    }
    if !step.queue.is_empty() {
        said.push_str(&format!(" in {}", step.queue));
    }
    if let Some(left) = step.window_remaining_ms {
        said.push_str(&format!(", {} left", span(left)));
    }
    if let Some(until) = step.wait_until {
        said.push_str(&format!(", until {}", at(until.0)));
    }
    let attempts = &step.attempts;
    if let Some(last) = &attempts.last_failure {
        said.push_str(&format!(", failed {} times, the last with {:?}", attempts.failures, last.code));
    }
    if let Some(due) = attempts.due {
        said.push_str(&format!(", next attempt {}", at(due.0)));
    }
    if let Some(lease) = &attempts.lease {
        said.push_str(&format!(", held by {:?} for {}", lease.worker, span(lease.remaining_ms)));
    }
    if let Some(output) = &step.output {
        said.push_str(&format!(", output {:?}", String::from_utf8_lossy(output)));
    }
    said
}
