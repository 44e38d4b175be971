//! The operator who stores the mended [`versions`] during the faults, and moves the sagas to them, a few at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::SagaMigrationOutcome as Outcome;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::{Code, Status};

use super::versions::{self, REVERSIBLE};
use super::{Shared, put};
use crate::rng::Rng;

/// The version of the drafts.
const DRAFT: u32 = 1;

/// The operator.
pub(super) struct Mender {
    /// What it shares with the others.
    pub shared: Shared,
    /// Its random numbers.
    pub rng: Rng,
    /// The definition that it mends.
    pub definition: v1::SagaDefinition,
    /// The sagas that have not ended, and may have the draft.
    pub pending: Vec<String>,
}

impl Mender {
    /// Begins after at most `latest_ms`, and works until each saga has moved or ended.
    pub(super) async fn run(mut self, latest_ms: u64) {
        pass_async(self.rng.millis(latest_ms / 2, latest_ms)).await;
        let mut target = None;
        while !self.pending.is_empty() {
            let version = match target {
                Some(version) => version,
                None => put(&self.shared, versions::mended(self.definition.clone()), &mut self.rng).await,
            };
            // A repeat of the draft that was held up can have replaced the target.
            target = self.move_some(version).await.then_some(version);
            pass_async(self.rng.millis(10, 200)).await;
        }
    }

    /// Moves some of the sagas. Returns whether the version is stored.
    async fn move_some(&mut self, version: u32) -> bool {
        let ids: Vec<String> = self.pending.iter().filter(|_| self.rng.chance(60)).cloned().collect();
        if let Some(id) = ids.first().filter(|_| self.rng.chance(40)) {
            self.cancel(id).await;
        }
        let Some(results) = self.migrate(version, &ids).await else { return false };
        for result in results {
            match result.outcome() {
                Outcome::NotFound => {}
                Outcome::Refused if result.cause == "leased" => self.count("migrations refused for a lease", 1),
                // Its worker in the draft has yet to answer, or the saga ends there.
                Outcome::Refused if result.cause == "attempted" && versions::changes_workers(&result.step) => {
                    self.count("migrations refused for an attempt", 1);
                }
                Outcome::Migrated if self.moves_back(&result.id).await => {}
                Outcome::Migrated | Outcome::Duplicate | Outcome::Ended => self.pending.retain(|id| *id != result.id),
                Outcome::Refused | Outcome::Unspecified => {
                    self.shared
                        .wrong(format!("expected only a worker to keep a saga in its draft, but got {result:?}"));
                    self.pending.retain(|id| *id != result.id);
                }
            }
        }
        true
    }

    /// Tries once to cancel a saga, so that it is compensating when it moves.
    async fn cancel(&mut self, id: &str) {
        let saga =
            v1::SagaKey { namespace: String::new(), definition: self.definition.name.clone(), id: id.to_owned() };
        let request = v1::CancelSagaRequest { saga: Some(saga), ..Default::default() };
        let call = |channel| async move { SagaServiceClient::new(channel).cancel_saga(request).await };
        let is_cancelled = self.shared.nodes.ask(&mut self.rng, Duration::ZERO, call).await.is_ok();
        self.shared.tell(format_args!("cancel {id} before it moves: {is_cancelled}"));
    }

    /// Now and then, tries to move a saga back to the draft. Returns whether it has tried.
    async fn moves_back(&mut self, id: &str) -> bool {
        let tries = self.definition.name == REVERSIBLE && !self.shared.is_calm() && self.rng.chance(50);
        if tries {
            self.migrate(DRAFT, &[id.to_owned()]).await;
        }
        tries
    }

    /// `None`: the version is not stored.
    async fn migrate(&mut self, version: u32, ids: &[String]) -> Option<Vec<v1::SagaMigration>> {
        if ids.is_empty() {
            return Some(Vec::new());
        }
        let definition = self.definition.name.clone();
        // The workers of all queues share their records, and no work moves between steps.
        let request = &v1::MigrateSagaRequest {
            definition,
            version,
            ids: ids.to_vec(),
            allow_repeats: true,
            allow_branch_changes: true,
            ..Default::default()
        };
        let call = |channel| async move { SagaServiceClient::new(channel).migrate_saga(request.clone()).await };
        let answered = self.shared.nodes.insist(&mut self.rng, call).await;
        let results = answered.map_err(|status| self.note_refusal(&status)).ok()?.results;
        for result in &results {
            self.shared.tell(format_args!(
                "migrate {} to {version}: {:?} {}",
                result.id,
                result.outcome(),
                result.cause
            ));
            if result.outcome() == Outcome::Migrated {
                self.count(if version == DRAFT { "migrated back" } else { "migrated" }, 1);
                self.count("migrated during faults", usize::from(!self.shared.is_calm()));
                self.count("steps moved to another queue", result.moved_steps.len());
                self.count("undos started by a migration", result.started_undos.len());
            }
        }
        Some(results)
    }

    fn note_refusal(&self, status: &Status) {
        if status.code() != Code::InvalidArgument {
            self.shared.wrong(format!("expected an answer for each saga to migrate, but got {status}"));
        }
    }

    fn count(&self, what: &'static str, more: usize) {
        if more > 0 {
            *self.shared.migrations.lock().entry(what).or_default() += more as u64;
        }
    }
}

/// What the answers to migrations have said, by name.
pub(super) type Tally = BTreeMap<&'static str, u64>;
