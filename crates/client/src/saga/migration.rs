//! Moving sagas to another version of their definition.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::Phase;
use crate::call::Attempt;
use crate::{Admin, Client, Error};

/// The pause after each request. It is longer than a request, so that few calls of other clients meet one.
const PAUSE: Duration = Duration::from_millis(8);

/// Where [`Admin::migrate_sagas`] moves sagas to, and how.
///
/// ```
/// # use ticketrail_client::saga::Migration;
/// let migration = Migration::new("order", 2).reason("version 1 forgot the refund");
/// let rehearsal = migration.clone().dry_run().with_payloads();
/// ```
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Migration {
    /// Without its namespace and its ids.
    request: v1::MigrateSagaRequest,
}

impl Migration {
    /// The most ids in one request. [`Admin::migrate_sagas`] splits more.
    pub const BATCH: usize = 100;
    /// The same unless it is a dry run. The server would take about 20, but other clients wait for the whole log entry.
    pub const MOVE_BATCH: usize = 6;

    /// A move to this version of a definition, from 1. It may be an older version that is still stored.
    pub fn new(definition: impl Into<String>, version: u32) -> Self {
        Self { request: v1::MigrateSagaRequest { definition: definition.into(), version, ..Default::default() } }
    }

    /// Why, for the events of each saga and for the audit log; at most 512 bytes.
    pub fn reason(mut self, reason: impl Into<String>) -> Self {
        self.request.reason = reason.into();
        self
    }

    /// Moves only sagas of this version, and refuses the others as [`OtherVersion`](MigrationCause::OtherVersion); 0: any version.
    pub fn only_from(mut self, version: u32) -> Self {
        self.request.from_version = version;
        self
    }

    /// Refuses the sagas that have moved since [`MigrationAnnounced::last_migration`] as
    /// [`MovedMeanwhile`](MigrationCause::MovedMeanwhile). Announce a dry run before you select the sagas, and pass its number, so that you
    /// do not take back a concurrent migration.
    pub fn unmoved_since(mut self, last_migration: u64) -> Self {
        self.request.unmoved_since = Some(last_migration);
        self
    }

    /// The ids are those of [shadows](super::Saga::shadow).
    pub fn shadow(mut self) -> Self {
        self.request.shadow = true;
        self
    }

    /// Also moves the sagas that would be refused as [`MayRepeat`](MigrationCause::MayRepeat). The new queue's worker does their work
    /// again, and its `no_effect` ends a step as unknown, which can cancel the saga. If the workers share an inbox, use
    /// [`shared_inbox`](Self::shared_inbox) instead.
    pub fn allow_repeats(mut self) -> Self {
        self.request.allow_repeats = true;
        self
    }

    /// Says that the old and the new workers of each changed step, and of its undo, share an inbox. Attempted steps and undos
    /// then move as if their queue were only renamed. It has no effect on a saga that a lost cluster may have run further.
    pub fn shared_inbox(mut self) -> Self {
        self.request.shared_inbox = true;
        self
    }

    /// Also moves the sagas that would be refused as [`BranchChanged`](MigrationCause::BranchChanged). If the differences between
    /// the versions are related, a saga may take both of two branches or neither, or send the wrong undo.
    pub fn allow_branch_changes(mut self) -> Self {
        self.request.allow_branch_changes = true;
        self
    }

    /// Only says what would happen, and changes nothing. It needs only the permission `view`.
    pub fn dry_run(mut self) -> Self {
        self.request.dry_run = true;
        self
    }

    /// With [`dry_run`](Migration::dry_run): also returns each [`MissedUndo::output`]. It needs the permission `read`.
    pub fn with_payloads(mut self) -> Self {
        self.request.with_payloads = true;
        self
    }

    /// One request. Without ids, it announces the migration.
    async fn call(&self, client: &Client, ids: &[String]) -> Result<v1::MigrateSagaResponse, Error> {
        let request = |request_id| v1::MigrateSagaRequest {
            request_id,
            namespace: client.namespace().to_owned(),
            ids: ids.to_vec(),
            announce: ids.is_empty(),
            fences: client.fences(),
            ..self.request.clone()
        };
        if self.request.dry_run {
            client.reading().read(|| request(None), saga_service::MIGRATE_SAGA).await
        } else {
            let make = |attempt: Attempt| request(Some(attempt.id));
            let read = |response: v1::MigrateSagaResponse| Ok(Ok(response));
            client.changing().change(Duration::ZERO, make, saga_service::MIGRATE_SAGA, read).await
        }
    }

    /// Returns the results for the first of `ids`, at least one.
    async fn send(&self, client: &Client, ids: &[String]) -> Result<Vec<v1::SagaMigration>, Error> {
        let results = self.call(client, ids).await?.results;
        let is_in_order = results.iter().zip(ids).all(|(result, id)| result.id == *id);
        if !(1..=ids.len()).contains(&results.len()) || !is_in_order {
            let found = format!("{} results that do not match the {} ids", results.len(), ids.len());
            return Err(Error::Protocol { expected: "results for the first ids, in their order", found });
        }
        Ok(results)
    }
}

/// What [`Admin::announce_migration`] has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct MigrationAnnounced {
    /// Whether the cluster was restored or recovered in the last 7 days. Its sagas are then in earlier states, so a selection by state
    /// can miss those that the lost cluster had moved.
    pub recently_restored: bool,
    /// Stands for all migrations so far: see [`Migration::unmoved_since`].
    pub last_migration: u64,
}

impl Admin {
    /// Names the target of a migration, and moves no saga. Call it when you repeat a migration that a restore has lost, even if you
    /// find no saga to move: starts that are resent later then allow for that version. A dry run changes nothing.
    ///
    /// # Errors
    /// As for [`migrate_sagas`](Admin::migrate_sagas).
    pub async fn announce_migration(&self, migration: &Migration) -> Result<MigrationAnnounced, Error> {
        let response = migration.call(self.client(), &[]).await?;
        Ok(MigrationAnnounced {
            recently_restored: response.recently_restored,
            last_migration: response.last_migration(),
        })
    }

    /// Moves unfinished sagas to another version of their definition, and returns one result for each id, in order. A saga moves
    /// only if that version could have reached its state, and otherwise stays unchanged. It needs the permission `operate`.
    ///
    /// It takes any number of ids, and sends them in [batches](Migration::BATCH). Without ids, it sends nothing. Except in a dry run,
    /// it keeps the batches small and pauses after each to leave the cluster room for other clients. So it moves fewer than 1,000 sagas
    /// a second.
    ///
    /// ```no_run
    /// # use ticketrail_client::saga::{Migration, MigrationOutcome};
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let migration = Migration::new("order", 2).reason("version 1 forgot the refund");
    /// for saga in client.admin().migrate_sagas(&migration, ["o-7001", "o-7002"]).await? {
    ///     if saga.outcome == MigrationOutcome::Refused {
    ///         println!("{} keeps version {}: {}", saga.id, saga.from_version, saga.text);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagaDefinitionNotFound`](crate::Reason::SagaDefinitionNotFound);
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the version is not stored, or an id is malformed;
    /// As for every change.
    ///
    /// An error is about one batch: the sagas of earlier batches have moved. It is safe to call again with the same ids, because a
    /// saga that has the version is a [duplicate](MigrationOutcome::Duplicate).
    pub async fn migrate_sagas(
        &self,
        migration: &Migration,
        ids: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Vec<SagaMigration>, Error> {
        let ids: Vec<String> = ids.into_iter().map(Into::into).collect();
        let mut results = Vec::with_capacity(ids.len());
        let size = if migration.request.dry_run { Migration::BATCH } else { Migration::MOVE_BATCH };
        while results.len() < ids.len() {
            let batch = &ids[results.len()..ids.len().min(results.len() + size)];
            results.extend(migration.send(self.client(), batch).await?.into_iter().map(SagaMigration::from_wire));
            if !migration.request.dry_run {
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(results)
    }
}

/// What a migration has done with one saga, or would do.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaMigration {
    /// The saga's id.
    pub id: String,
    /// The outcome. Only [`MigrationOutcome::Migrated`] has changed anything.
    pub outcome: MigrationOutcome,
    /// The version that the saga had; 0: it was not found.
    pub from_version: u32,
    /// Its phase afterwards.
    pub phase: Phase,
    /// Why it was refused. `None`: it was not.
    pub cause: Option<MigrationCause>,
    /// The step that the refusal is about, without the index of an item; empty: it is about the whole saga.
    pub step: String,
    /// The refusal in a sentence, with advice.
    pub text: String,
    /// The steps that the migration has started. This list and the next two name an inner step once, without an index.
    pub started_steps: Vec<String>,
    /// The steps whose undos it has started.
    pub started_undos: Vec<String>,
    /// The steps whose waiting message, or that of their undo, has moved to another queue.
    pub moved_steps: Vec<String>,
    /// Whether a restore has marked the saga, and it is [halted](super::SagaInfo::halted_by) afterwards.
    pub halted: bool,
    /// The undos that the target version would have sent, and that the saga will not. For one that does not move,
    /// only a dry run has them.
    pub missed_undos: Vec<MissedUndo>,
    /// How many more of those there are, for which the answer had no room.
    pub missed_undos_omitted: u32,
}

impl SagaMigration {
    fn from_wire(result: v1::SagaMigration) -> Self {
        Self {
            outcome: MigrationOutcome::from_wire(result.outcome()),
            phase: Phase::from_wire(result.phase()),
            cause: (!result.cause.is_empty()).then(|| MigrationCause::named(&result.cause)),
            id: result.id,
            from_version: result.from_version,
            step: result.step,
            text: result.text,
            started_steps: result.started_steps,
            started_undos: result.started_undos,
            moved_steps: result.moved_steps,
            halted: result.halted,
            missed_undos: result.missed_undos.into_iter().map(MissedUndo::from_wire).collect(),
            missed_undos_omitted: result.missed_undos_omitted,
        }
    }
}

/// The outcome of a migration for one saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum MigrationOutcome {
    /// It has moved to the target version.
    Migrated,
    /// It already had the target version.
    Duplicate,
    /// It cannot move: see [`SagaMigration::cause`].
    Refused,
    /// It has ended, and keeps its version: see [`SagaMigration::missed_undos`].
    Ended,
    /// There is no saga with this id.
    NotFound,
    /// An outcome that this version does not know.
    Other,
}

impl MigrationOutcome {
    /// The outcome's name.
    pub fn as_str(self) -> &'static str {
        match self {
            MigrationOutcome::Migrated => "migrated",
            MigrationOutcome::Duplicate => "duplicate",
            MigrationOutcome::Refused => "refused",
            MigrationOutcome::Ended => "ended",
            MigrationOutcome::NotFound => "not_found",
            MigrationOutcome::Other => "other",
        }
    }

    fn from_wire(outcome: v1::SagaMigrationOutcome) -> Self {
        match outcome {
            v1::SagaMigrationOutcome::Unspecified => MigrationOutcome::Other,
            v1::SagaMigrationOutcome::Migrated => MigrationOutcome::Migrated,
            v1::SagaMigrationOutcome::Duplicate => MigrationOutcome::Duplicate,
            v1::SagaMigrationOutcome::Refused => MigrationOutcome::Refused,
            v1::SagaMigrationOutcome::Ended => MigrationOutcome::Ended,
            v1::SagaMigrationOutcome::NotFound => MigrationOutcome::NotFound,
        }
    }
}

/// Why a saga cannot move. A step has *begun* once the saga has sent it, waited for it or decided it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum MigrationCause {
    /// The target lacks a step that has begun.
    StepRemoved,
    /// A step that has begun is of another kind in the target.
    KindChanged,
    /// A step that has begun would follow one that is not done.
    OrderChanged,
    /// The pivot moves across a step that has begun.
    PivotMoved,
    /// A step that needs its undo, or could come to need it, loses it.
    UndoRemoved,
    /// An optional step that has failed is required in the target.
    NowRequired,
    /// An `each` that has begun has another list, or other inner steps.
    ListChanged,
    /// The target differs both in what the saga has done and in what it has yet to do, so the saga might follow neither version:
    /// see [`Migration::allow_branch_changes`].
    BranchChanged,
    /// The target cannot read the saga's input, or one of its outputs.
    Unreadable,
    /// The target's queue of events no longer feeds it.
    EventsUnbound,
    /// The saga may have run further before the cluster was restored.
    Restored,
    /// The change of its items would not fit into a log entry.
    TooLarge,
    /// A worker holds a message that would have to move. Try again when the worker has answered.
    Leased,
    /// An open step was attempted without an answer, and both its queue and its undo change.
    Attempted,
    /// A step or an undo has another queue, and a worker of the old one may have done it; or a restore or a recovery may have lost
    /// work of the saga: see [`Migration::allow_repeats`].
    MayRepeat,
    /// The target's pauses last beyond the saga's deadline.
    PastDeadline,
    /// The saga has another version than [`Migration::only_from`] names.
    OtherVersion,
    /// Another migration has moved the saga: see [`Migration::unmoved_since`].
    MovedMeanwhile,
    /// A cause that this version does not know, by name.
    Other(String),
}

impl MigrationCause {
    const KNOWN: [Self; 18] = [
        Self::StepRemoved,
        Self::KindChanged,
        Self::OrderChanged,
        Self::PivotMoved,
        Self::UndoRemoved,
        Self::NowRequired,
        Self::ListChanged,
        Self::BranchChanged,
        Self::Unreadable,
        Self::EventsUnbound,
        Self::Restored,
        Self::TooLarge,
        Self::Leased,
        Self::Attempted,
        Self::MayRepeat,
        Self::PastDeadline,
        Self::OtherVersion,
        Self::MovedMeanwhile,
    ];

    /// The cause's name, such as `step_removed`.
    pub fn as_str(&self) -> &str {
        match self {
            Self::StepRemoved => "step_removed",
            Self::KindChanged => "kind_changed",
            Self::OrderChanged => "order_changed",
            Self::PivotMoved => "pivot_moved",
            Self::UndoRemoved => "undo_removed",
            Self::NowRequired => "now_required",
            Self::ListChanged => "list_changed",
            Self::BranchChanged => "branch_changed",
            Self::Unreadable => "unreadable",
            Self::EventsUnbound => "events_unbound",
            Self::Restored => "restored",
            Self::TooLarge => "too_large",
            Self::Leased => "leased",
            Self::Attempted => "attempted",
            Self::MayRepeat => "may_repeat",
            Self::PastDeadline => "past_deadline",
            Self::OtherVersion => "other_version",
            Self::MovedMeanwhile => "moved_meanwhile",
            Self::Other(name) => name,
        }
    }

    fn named(name: &str) -> Self {
        Self::KNOWN.into_iter().find(|cause| cause.as_str() == name).unwrap_or_else(|| Self::Other(name.to_owned()))
    }
}

/// An undo that the target version would have sent to its queue, and that the saga will not send there.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissedUndo {
    /// The step, such as `pay` or `reserve[3]`.
    pub step: String,
    /// The queue of its undo in the target version.
    pub queue: String,
    /// Whether the step ended without an answer, so that it may have had no effect.
    pub unknown: bool,
    /// The step's output; empty without [`Migration::with_payloads`].
    pub output: Bytes,
    /// The other queue to which the saga has sent the undo. Its worker may have undone the step.
    pub sent_to: Option<String>,
    /// Whether an operator has given that undo up.
    pub given_up: bool,
}

impl MissedUndo {
    fn from_wire(undo: v1::SagaMissedUndo) -> Self {
        let v1::SagaMissedUndo { step, queue, unknown, output, sent_to, given_up } = undo;
        Self { step, queue, unknown, output, sent_to: (!sent_to.is_empty()).then_some(sent_to), given_up }
    }
}
