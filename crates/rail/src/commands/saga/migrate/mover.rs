//! Finds the sagas of a migration, and sends them to the server batch by batch. It stores nothing, so it can stop at any point.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ticketrail_client::saga::{Migration, MigrationCause, MigrationOutcome, SagaInfo, SagaMigration};
use ticketrail_client::{Client, Error, Reason};
use tokio::time::Instant;

use super::Migrate;
use crate::progress::Progress;
use crate::view::saga_migration::{Heading, MigrationCard, MigrationLine};

/// How often the sagas are listed at most. If new ones keep matching the filter, no look is the last.
const LOOKS: usize = 10;
/// The first and the longest pause before sagas with a leased message are tried again. Each attempt is a log entry.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// The cause for a saga that would move back without being asked to.
const NEWER_VERSION: &str = "newer_version";

/// Whether a saga is a shadow, and its id.
type Key = (bool, String);

pub(super) struct Mover<'a> {
    client: &'a Client,
    args: &'a Migrate,
    /// The last result for each saga.
    results: BTreeMap<Key, MigrationLine>,
    /// The sagas whose last result is `leased`.
    leased: BTreeSet<Key>,
    /// The last migration before this one began. A saga that has moved since then stays.
    last_migration: u64,
    /// The version with which each saga was selected; 0: it was not found.
    versions: BTreeMap<Key, u32>,
    /// The unfinished sagas that were seen to have the target version, and have no result.
    at_target: BTreeSet<Key>,
    /// Whether a dry run asks for outputs. It does until it is denied them.
    with_outputs: bool,
    /// Whether the last look still found new sagas.
    has_more: bool,
    progress: Progress,
}

impl<'a> Mover<'a> {
    pub(super) fn new(client: &'a Client, args: &'a Migrate, last_migration: u64) -> Self {
        Self {
            client,
            args,
            results: BTreeMap::new(),
            leased: BTreeSet::new(),
            last_migration,
            versions: BTreeMap::new(),
            at_target: BTreeSet::new(),
            with_outputs: args.dry_run,
            has_more: false,
            progress: Progress::new(),
        }
    }

    pub(super) async fn run(&mut self) -> Result<(), Error> {
        if self.args.ids.is_empty() {
            self.send_selected().await?;
        } else {
            self.send_named().await?;
        }
        if self.args.dry_run { Ok(()) } else { self.retry_leased().await }
    }

    /// What has happened so far. `has_finished`: [`Mover::run`] has succeeded.
    pub(super) fn into_card(self, has_finished: bool) -> MigrationCard {
        let heading = Heading {
            definition: self.args.definition.clone(),
            to_version: self.args.to,
            dry_run: self.args.dry_run,
            complete: has_finished && !self.has_more,
            with_outputs: self.with_outputs,
            by_id: !self.args.ids.is_empty(),
            at_target: self.at_target.len(),
        };
        MigrationCard::new(heading, self.results.into_values().collect())
    }

    /// Asks for the versions first. That also refuses a malformed id before the batches ahead of it have moved.
    async fn send_named(&mut self) -> Result<(), Error> {
        let Migrate { definition, to, ids, shadow, .. } = self.args;
        // With this condition, the server answers for each saga as it is, and tries no move.
        let look = Migration::new(definition, *to).only_from(*to).dry_run();
        let look = if *shadow { look.shadow() } else { look };
        for saga in self.client.admin().migrate_sagas(&look, ids).await? {
            self.versions.insert((*shadow, saga.id), saga.from_version);
        }
        self.send(self.versions.keys().cloned().collect()).await
    }

    /// Looks again after each round, since a saga may have come to match the filter meanwhile.
    async fn send_selected(&mut self) -> Result<(), Error> {
        for _ in 0..LOOKS {
            let found = self.look().await?;
            self.has_more = !self.args.dry_run && found.iter().any(|key| self.expected_version(key) != self.args.to);
            self.send(found).await?;
            if !self.has_more {
                break;
            }
        }
        Ok(())
    }

    /// The selected sagas that have no result yet.
    async fn look(&mut self) -> Result<BTreeSet<Key>, Error> {
        let Migrate { definition, filter, dry_run, .. } = self.args;
        let (mut found, mut listed) = (BTreeSet::new(), 0);
        for list in filter.lists(&self.client.saga(definition), *dry_run) {
            let mut next = Some(String::new());
            while let Some(token) = next {
                let page = list.clone().after(token).await?;
                listed += page.sagas.len();
                self.progress.count("listing", listed);
                found.extend(page.sagas.iter().filter_map(|saga| self.select(saga)));
                next = page.next;
            }
        }
        Ok(found)
    }

    /// The key of a listed saga, if the server is to be asked about it.
    fn select(&mut self, saga: &SagaInfo) -> Option<Key> {
        let key = (saga.shadow, saga.key.id.clone());
        let is_wanted = self.args.from.is_none_or(|from| from == saga.version);
        // A shadow has had no effect, so it has missed no undo.
        if !is_wanted || (saga.shadow && saga.is_finished()) || self.results.contains_key(&key) {
            return None;
        }
        // A dry run asks about it too: it may have missed an undo before it moved.
        if saga.version == self.args.to && !self.args.dry_run {
            self.at_target.insert(key);
            return None;
        }
        self.versions.insert(key.clone(), saga.version);
        Some(key)
    }

    /// The version from which the server may move a saga: that with which it was selected. For one that must stay, it is the target.
    fn expected_version(&self, key: &Key) -> u32 {
        let Migrate { to, from, .. } = *self.args;
        let may_move = |seen: &u32| from.map_or((1..to).contains(seen), |from| from == *seen);
        self.versions.get(key).copied().filter(may_move).unwrap_or(to)
    }

    /// Rewords an `other_version` refusal in terms of the options.
    fn explain_version(&self, result: &mut SagaMigration) {
        let version = result.from_version;
        if let Some(from) = self.args.from {
            result.text = format!("it has version {version}, but --from is {from}");
        } else if version > self.args.to {
            result.cause = Some(MigrationCause::Other(NEWER_VERSION.to_owned()));
            result.text = format!("its version is newer than the target; to move it back, add --from {version}");
        }
    }

    async fn retry_leased(&mut self) -> Result<(), Error> {
        let (since, (mut delay, longest)) = (Instant::now(), RETRY_DELAYS);
        while !self.leased.is_empty() {
            let left = self.args.wait.saturating_sub(since.elapsed());
            if left.is_zero() {
                break;
            }
            self.progress.count("waiting for workers; sagas left:", self.leased.len());
            tokio::time::sleep(delay.min(left)).await;
            delay = longest.min(delay * 2);
            self.send(self.leased.clone()).await?;
        }
        Ok(())
    }

    /// Sends one batch at a time, which leaves the cluster room for its other work.
    async fn send(&mut self, sagas: BTreeSet<Key>) -> Result<(), Error> {
        let what = if self.args.dry_run { "checking" } else { "moving" };
        let mut groups: BTreeMap<(bool, u32), Vec<&str>> = BTreeMap::new();
        for key in &sagas {
            groups.entry((key.0, self.expected_version(key))).or_default().push(&key.1);
        }
        let mut done = 0;
        for ((shadow, version), ids) in groups {
            // One request each, so that an error hides no result.
            let size = if self.only_reads(version) { Migration::BATCH } else { Migration::MOVE_BATCH };
            for batch in ids.chunks(size) {
                self.progress.bar(what, done, sagas.len());
                for result in self.send_batch(shadow, version, batch).await? {
                    self.record(shadow, result);
                }
                done += batch.len();
            }
        }
        Ok(())
    }

    /// Whether the request for sagas that are expected to have this version is a dry run. Those that must stay need no log entry.
    fn only_reads(&self, version: u32) -> bool {
        self.args.dry_run || version == self.args.to
    }

    async fn send_batch(&mut self, shadow: bool, from: u32, ids: &[&str]) -> Result<Vec<SagaMigration>, Error> {
        let Migrate { definition, to, reason, .. } = self.args;
        let migration = Migration::new(definition, *to)
            .only_from(from)
            .unmoved_since(self.last_migration)
            .reason(reason.as_deref().unwrap_or_default());
        let migration = if shadow { migration.shadow() } else { migration };
        let migration = if self.args.allow_repeats { migration.allow_repeats() } else { migration };
        let migration = if self.args.shared_inbox { migration.shared_inbox() } else { migration };
        let migration = if self.args.allow_branch_changes { migration.allow_branch_changes() } else { migration };
        let migration = if self.only_reads(from) { migration.dry_run() } else { migration };
        let admin = self.client.admin();
        if self.with_outputs {
            match admin.migrate_sagas(&migration.clone().with_payloads(), ids.iter().copied()).await {
                Err(error) if error.reason() == Some(&Reason::PermissionDenied) => self.with_outputs = false,
                answered => return answered,
            }
        }
        admin.migrate_sagas(&migration, ids.iter().copied()).await
    }

    fn record(&mut self, shadow: bool, mut result: SagaMigration) {
        let key = (shadow, result.id.clone());
        self.at_target.remove(&key);
        // Only a dry run reports the missed undos of sagas that stay.
        if !self.args.dry_run && result.outcome != MigrationOutcome::Migrated {
            (result.missed_undos, result.missed_undos_omitted) = (Vec::new(), 0);
        }
        if result.cause == Some(MigrationCause::OtherVersion) {
            self.explain_version(&mut result);
        }
        if result.cause == Some(MigrationCause::Leased) {
            self.leased.insert(key.clone());
        } else {
            self.leased.remove(&key);
        }
        if result.outcome == MigrationOutcome::Duplicate && self.args.dry_run && self.args.ids.is_empty() {
            if result.missed_undos.is_empty() && result.missed_undos_omitted == 0 {
                self.at_target.extend((!result.phase.is_final()).then_some(key));
                return;
            }
            if result.phase.is_final() {
                result.outcome = MigrationOutcome::Ended;
            }
        }
        // It was listed, so it has ended and was forgotten since.
        if result.outcome == MigrationOutcome::NotFound && self.args.ids.is_empty() {
            result.outcome = MigrationOutcome::Ended;
        }
        self.results.insert(key, MigrationLine::new(result, shadow, self.with_outputs));
    }
}
