//! `MigrateSaga`: moves unfinished sagas to another version of their definition (ADR 0078).
//!
//! A saga moves only if that version could have reached its state by itself. All checks come first and only read: [`check`] looks at
//! the steps that have begun, and [`branches`] at the conditions. Then [`renumber`] and [`rows`] change the numbers of its steps, and
//! [`follow`] and [`undos`] do what the target would have done by now.

mod branches;
mod check;
mod clocks;
mod deadline;
mod edits;
mod events;
mod follow;
mod foresight;
mod future;
pub(crate) mod lost_versions;
pub(crate) mod mended;
mod missed;
mod past;
mod progress;
pub(crate) mod record;
pub(crate) mod renumber;
mod repeats;
pub(crate) mod result;
pub(crate) mod rows;
mod stage;
mod undos;
mod workers;

use prost::Message as _;

use self::branches::Branches;
use self::lost_versions::ChangesSinceRestore;
use self::progress::Progress;
use self::renumber::Numbers;
use self::result::{MigrationOutcome, Refusal, SagaMigration, SagasMigrated, Stop};
use self::rows::Rows;
use self::workers::Workers;
use crate::fault::{Error, Fault};
use crate::limits;
use crate::query::{SagaEventKind, SagaPhase};
use crate::queue::enqueue;
use crate::refs::{SagaKey, SagaName};
use crate::rejection::invalid;
use crate::reply::Answered;
use crate::saga::complete::check_reason;
use crate::saga::definition::SagaStep;
use crate::saga::definitions::{self, Plan};
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::lifetime;
use crate::saga::show;
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::singleton::fence::Fence;
use crate::state::Txn;

/// Moves sagas to another version. Each moves whole, or stays unchanged. It stops after a share of the entry, but answers for at least
/// one saga.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MigrateSaga {
    /// The definition.
    #[prost(message, optional, tag = "1")]
    pub saga: Option<SagaName>,
    /// The target version, which must be stored.
    #[prost(uint32, tag = "2")]
    pub version: u32,
    /// The ids of the sagas, up to [`limits::MIGRATION_SAGAS`]. Without any, a restored cluster only notes the target.
    #[prost(string, repeated, tag = "3")]
    pub ids: Vec<String>,
    /// Whether they are shadows.
    #[prost(bool, tag = "4")]
    pub shadow: bool,
    /// Why, for the timelines; at most 512 bytes.
    #[prost(string, tag = "5")]
    pub reason: String,
    /// Who asks, for the timelines; at most 512 bytes. Empty: the server has no access file.
    #[prost(string, tag = "6")]
    pub identity: String,
    /// Whether a step or an undo may change its queue although a worker of the old one may have done it, and whether a saga
    /// that may have lost work follows any change but that of `search`.
    #[prost(bool, tag = "7")]
    pub allow_repeats: bool,
    /// Whether the target may differ both in what the saga has done and in what it has yet to do.
    #[prost(bool, tag = "8")]
    pub allow_branch_changes: bool,
    /// Whether the old and the new workers of each changed step, and of its undo, share an inbox.
    #[prost(bool, tag = "9")]
    pub shared_inbox: bool,
    /// Conditions on the whole request.
    #[prost(message, repeated, tag = "10")]
    pub fences: Vec<Fence>,
    /// Only sagas of this version move; 0: of any.
    #[prost(uint32, tag = "11")]
    pub from_version: u32,
    /// Only sagas move that no migration has moved since an answer had this `last_migration`.
    #[prost(uint64, optional, tag = "12")]
    pub unmoved_since: Option<u64>,
}

/// Carries out a `MigrateSaga`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &MigrateSaga) -> Result<Answered, Error> {
    batch(txn, command, Mode::Apply).map(Answered::SagasMigrated)
}

/// Carries it out in a transaction that is never finished, and also reports the missed undos of sagas that do not move.
pub(crate) fn dry_run(txn: &mut Txn<'_>, command: &MigrateSaga, with_payloads: bool) -> Result<SagasMigrated, Error> {
    txn.savepoint();
    batch(txn, command, Mode::DryRun { with_payloads })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Apply,
    DryRun { with_payloads: bool },
}

fn batch(txn: &mut Txn<'_>, command: &MigrateSaga, mode: Mode) -> Result<SagasMigrated, Error> {
    let with_payloads = mode == Mode::DryRun { with_payloads: true };
    let keys = keys_of(command)?;
    let target = target_of(txn, command)?;
    lost_versions::note_target(txn, definition_of(command)?, command.version, &target)?;
    let share = txn.share(limits::MIGRATION_SHARE);
    let unmoved = |txn: &mut Txn<'_>, saga: &Instance| match mode {
        Mode::Apply => Ok(SagaMigration::default()),
        Mode::DryRun { .. } => missed::undos(txn, saga, &target, with_payloads),
    };
    let recently_restored = lost_versions::is_recently_restored(txn);
    let mut migrated =
        SagasMigrated { results: Vec::new(), recently_restored, last_migration: txn.header.last_migration };
    let mut bytes = 0usize;
    for key in &keys {
        if !migrated.results.is_empty() && (txn.has_used(share) || bytes > limits::MIGRATION_ANSWER_BYTES) {
            break;
        }
        let Some(mut saga) = show::find(txn, key)? else {
            migrated
                .results
                .push(SagaMigration { phase: 0, ..SagaMigration::default() }.with(MigrationOutcome::NotFound));
            continue;
        };
        let (from_version, phase) = (saga.record.version, saga.record.phase);
        let result = match saga.phase()? {
            _ if from_version == command.version => unmoved(txn, &saga)?.with(MigrationOutcome::Duplicate),
            SagaPhase::Completed | SagaPhase::Compensated => unmoved(txn, &saga)?.with(MigrationOutcome::Ended),
            SagaPhase::Running | SagaPhase::Compensating => match Move::checked(txn, &mut saga, &target, command) {
                // It may need most of an entry, so it begins the next request.
                Ok(checked) if checked.rows.are_many() && migrated.has_moved_any() => break,
                Ok(checked) => {
                    let SagaMigration { missed_undos, missed_undos_omitted, .. } =
                        missed::undos(txn, &saga, &target, with_payloads)?;
                    SagaMigration { missed_undos, missed_undos_omitted, ..checked.carry_out(txn, saga, command)? }
                }
                Err(Stop::Refused(refusal)) => {
                    let SagaMigration { missed_undos, missed_undos_omitted, .. } = unmoved(txn, &saga)?;
                    SagaMigration {
                        missed_undos,
                        missed_undos_omitted,
                        ..branches::with_earlier_changes(&saga, refusal).into()
                    }
                }
                Err(Stop::Fault(fault)) => return Err(fault.into()),
            },
        };
        let phase = if result.outcome() == MigrationOutcome::Migrated { result.phase } else { phase };
        bytes = bytes.saturating_add(result.encoded_len());
        migrated.results.push(SagaMigration { from_version, phase, ..result });
    }
    if migrated.has_moved_any() {
        lifetime::note_move(txn, definition_of(command)?, &target.definition)?;
    }
    Ok(migrated)
}

fn definition_of(command: &MigrateSaga) -> Result<&SagaName, Error> {
    let missing = || invalid("definition", "expected the name of a definition, but there is none");
    Ok(command.saga.as_ref().ok_or_else(missing)?)
}

/// Checks the request, and returns the keys of its sagas.
fn keys_of(command: &MigrateSaga) -> Result<Vec<SagaKey>, Error> {
    let SagaName { namespace, name } = definition_of(command)?;
    check_reason(&command.reason)?;
    enqueue::most("identity", limits::NOTE_BYTES, command.identity.len())?;
    let (count, most) = (command.ids.len(), limits::MIGRATION_SAGAS);
    if count > most {
        return Err(invalid("ids", format!("expected at most {most} ids, but got {count}")).into());
    }
    let key = |id: &String| {
        let (namespace, definition) = (namespace.clone(), name.clone());
        let key = SagaKey { namespace, definition, id: id.clone(), shadow: command.shadow };
        crate::saga::check::key(&key).map(|()| key).map_err(Error::from)
    };
    command.ids.iter().map(key).collect()
}

fn target_of(txn: &Txn<'_>, command: &MigrateSaga) -> Result<Plan, Error> {
    let SagaName { namespace, name } = definition_of(command)?;
    let known = definitions::existing(txn, namespace, name)?;
    // The entry's plans may still have a version that an earlier request has deleted.
    let is_stored = known.versions.iter().any(|stored| stored.version == command.version);
    let plan = if is_stored { definitions::plan(txn, known.number, command.version)? } else { None };
    plan.ok_or_else(|| {
        let stored = known.versions.iter().map(|stored| stored.version.to_string()).collect::<Vec<_>>().join(", ");
        let reason = format!("expected a stored version of {name:?} ({stored}), but got {}", command.version);
        invalid("version", reason).into()
    })
}

/// The two versions of a migration.
struct Versions {
    source: Plan,
    target: Plan,
    numbers: Numbers,
}

impl Versions {
    fn between(source: Plan, target: Plan) -> Self {
        let numbers = Numbers::between(&source.definition, &target.definition);
        Self { source, target, numbers }
    }

    /// The target's version of a step of the source, with its number there.
    fn in_target(&self, step: u32) -> Option<(u32, &SagaStep)> {
        let number = self.numbers.step(step)?;
        Some((number, self.target.definition.step(number)?))
    }

    /// Whether an open step or undo has another queue in the target.
    fn moves(&self, open: &OpenStep) -> bool {
        let steps = self.source.definition.step(open.step).zip(self.in_target(open.step));
        steps.is_some_and(|(old, (_, new))| follow::queue_of(old, open.undo) != follow::queue_of(new, open.undo))
    }

    /// The outer and inner steps that both have, and that differ in this way. The numbers are those of the source.
    fn changed(&self, differs: impl Fn(&SagaStep, &SagaStep) -> bool) -> Steps {
        Steps::first(self.source.definition.steps.len()).filter(|step| {
            self.source.definition.step(step).zip(self.in_target(step)).is_some_and(|(old, (_, new))| differs(old, new))
        })
    }
}

/// The migration of one saga that has passed all checks.
struct Move {
    versions: Versions,
    progress: Progress,
    branches: Branches,
    rows: Rows,
    workers: Workers,
    /// The steps for which it halts, because an earlier cluster may have run them in another way.
    to_confirm: Vec<String>,
}

impl Move {
    /// Looks at a saga, and changes nothing.
    fn checked(txn: &mut Txn<'_>, saga: &mut Instance, target: &Plan, command: &MigrateSaga) -> Result<Self, Stop> {
        check::conditions(saga, command)?;
        let versions = Versions::between(saga.plan(), target.clone());
        let progress = Progress::of(txn, saga)?;
        let changes = if progress.may_have_lost_work || progress.is_recovered {
            let SagaKey { namespace, definition, .. } = &saga.record.key;
            definitions::find(txn, namespace, definition)?.unwrap_or_default().changes(txn).with(&versions)
        } else {
            ChangesSinceRestore::default()
        };
        check::steps(saga, &versions, &progress)?;
        check::events(txn, saga, target)?;
        let branches = Branches::of(txn, saga, &versions, &progress)?;
        let rows = Rows::of(txn, saga, &versions.numbers)?;
        // After the refusals that last, and before those that the answer of a worker can lift.
        follow::check_leases(txn, saga, &versions)?;
        // The operator cannot speak for the workers of an earlier cluster.
        let is_shared = command.shared_inbox && !progress.may_have_lost_work;
        let workers = Workers::after_move(saga, &versions, &progress, is_shared);
        let unreachable = undos::unreachable_attempts(saga, &versions, &progress, &workers)?;
        undos::check(saga, &versions, &progress, &unreachable)?;
        if !command.allow_repeats {
            let attempts = repeats::Attempts { workers: &workers, is_shared, unreachable: &unreachable };
            repeats::check(txn, saga, &versions, &progress, &changes, &attempts)?;
        }
        // Last, so that it hides no other refusal that an operator can overrule.
        if !command.allow_branch_changes {
            branches.check(saga)?;
        }
        let to_confirm = if saga.can_still_prove() { changes.steps } else { Vec::new() };
        Ok(Self { versions, progress, branches, rows, workers, to_confirm })
    }

    fn carry_out(self, txn: &mut Txn<'_>, mut saga: Instance, command: &MigrateSaga) -> Result<SagaMigration, Fault> {
        let Self { versions, progress, branches, rows, workers, to_confirm } = self;
        let has_new_checks = !undos::changed_checks(&saga, &versions, &progress).is_empty();
        let proves_again = saga.can_still_prove() && (has_new_checks || !saga.record.checks().is_empty());
        let text = timeline_text(saga.record.version, branches.has_conflict(), command);
        txn.header.last_migration = txn.at.index;
        saga.fix_window(txn, None)?;
        saga.withdraw_checks(txn)?;
        follow::close_halted(txn, &mut saga, &progress)?;
        record::update(&mut saga, &versions, &progress, &branches, workers);
        saga.record.note_move(txn.at.index);
        clocks::keep_windows(&mut saga, &versions)?;
        let has_thawed = clocks::thaw(txn, &mut saga, &versions)?;
        definitions::move_saga(txn, &saga.record, command.version)?;
        rows.write(txn, &mut saga);
        renumber::run(txn, &mut saga, &versions.numbers)?;
        saga.set_version(command.version, versions.target.clone());
        record::distrust_steps(&mut saga, &to_confirm);
        saga.note(txn, SagaEventKind::Migrated, None, Why::reason(&text));
        saga.index_all(txn)?;

        let before = follow::Before::of(&saga);
        let moved = follow::messages(txn, &mut saga, &versions.source.definition)?;
        follow::reviews(txn, &mut saga, &versions.source.definition)?;
        follow::windows(txn, &mut saga, &versions)?;
        undos::remove_lost(txn, &mut saga, &versions, &progress)?;
        undos::add(txn, &mut saga, &versions, &progress)?;
        follow::optional_steps(txn, &mut saga, &versions, &branches)?;
        follow::mended_steps(txn, &mut saga)?;
        if proves_again {
            saga.prove_again(txn, has_new_checks)?;
        }
        if !to_confirm.is_empty() {
            saga.halt_for_changes(txn)?;
        }
        saga.end_deferrals(txn, None)?;
        // Before a new queue can deliver its pivot, or a scan takes its late timers for a stall.
        if has_thawed {
            saga.pass_overdue_deadline(txn)?;
            saga.end_overdue_pauses(txn)?;
        }
        saga.advance(txn)?;
        clocks::revisit_overdue(txn, &saga)?;

        let result = before.report(&saga, moved);
        saga.save(txn)?;
        Ok(result.with(MigrationOutcome::Migrated))
    }
}

fn timeline_text(
    from: u32,
    has_branch_changes: bool,
    MigrateSaga { version, reason, identity, .. }: &MigrateSaga,
) -> String {
    let by = if identity.is_empty() { String::new() } else { format!(" by {identity}") };
    let why = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    let risk = if has_branch_changes { " with branch changes" } else { "" };
    format!("from version {from} to {version}{risk}{by}{why}")
}

impl From<Refusal> for SagaMigration {
    fn from(Refusal { cause, step, text }: Refusal) -> Self {
        Self { cause: Some(cause.into()), step, text, ..Self::default() }.with(MigrationOutcome::Refused)
    }
}
