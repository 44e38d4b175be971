//! Migrations in a world: what the model makes of one, and what holds of each, whatever its outcome.

use std::collections::BTreeSet;

use bytes::Bytes;
use ticketrail_core::command::{Command, MigrateSaga, PutSaga, SagaDefinition, SagaKey, SagaName};
use ticketrail_core::reply::{Answered, MigrationOutcome, SagaMigration};
use ticketrail_core::{Answer, MemView, Query, Rejection};

use crate::sagas::compare::{equal, outputs};
use crate::sagas::model::{Saga, Steps, split};
use crate::sagas::world::{World, key};

const HEADER_KEY: &str = "g";

/// Moves these sagas of `order`, whose workers share an inbox.
pub(crate) fn request(version: u32, ids: &[&str]) -> MigrateSaga {
    MigrateSaga {
        saga: Some(SagaName { namespace: "shop".into(), name: "order".into() }),
        version,
        ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        allow_repeats: true,
        ..MigrateSaga::default()
    }
}

impl World {
    /// Stores a definition. Returns its version.
    pub(crate) fn store(&mut self, definition: SagaDefinition) -> Result<u32, String> {
        match self.play(Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) }))? {
            Ok(Answered::SagaStored(stored)) => Ok(stored.version),
            other => Err(format!("expected a version, but got {other:?}")),
        }
    }

    /// What is wrong, behind the history that has led to it. The errors of [`World::play`] have that already.
    pub(crate) fn with_transcript(&self, wrong: String) -> String {
        let transcript = self.transcript.join("\n");
        if wrong.starts_with(&transcript) { wrong } else { format!("{transcript}\n\n{wrong}") }
    }

    pub(crate) fn dry_run(
        &self,
        command: &MigrateSaga,
        with_payloads: bool,
    ) -> Result<Result<Vec<SagaMigration>, Rejection>, String> {
        let Answer::Migration(answer) =
            self.ask(&Query::Migration { command: Box::new(command.clone()), with_payloads })?
        else {
            return Err("expected a dry run".into());
        };
        Ok(answer.map(|migrated| migrated.results))
    }

    /// Carries out a migration. Its dry run must say the same, and unless a saga moves, no byte may change.
    pub(crate) fn migrate(&mut self, command: &MigrateSaga) -> Result<Result<Vec<SagaMigration>, Rejection>, String> {
        let (mut foretold, before) = (self.dry_run(command, false)?, self.view.clone());
        let results = match self.play(Command::MigrateSaga(command.clone()))? {
            Ok(Answered::SagasMigrated(migrated)) => Ok(migrated.results),
            Ok(other) => return Err(format!("expected a migration, but got {other:?}")),
            Err(rejection) => Err(rejection),
        };
        for result in foretold.iter_mut().flatten().filter(|result| result.outcome() != MigrationOutcome::Migrated) {
            (result.missed_undos, result.missed_undos_omitted) = (Vec::new(), 0);
        }
        equal("the answer, after its dry run", &foretold, &results)?;
        if results.iter().flatten().all(|result| result.outcome() != MigrationOutcome::Migrated) {
            equal("keys that have changed", &BTreeSet::new(), &changed(&before, &self.view))?;
        }
        Ok(results)
    }

    /// Whether a saga may move is for the machine to say. What follows is not.
    pub(crate) fn migrated(&mut self, command: &MigrateSaga, results: &[SagaMigration]) -> Result<(), String> {
        for (id, result) in command.ids.iter().zip(results) {
            let Some(index) = self.saga_index(&SagaKey { shadow: command.shadow, ..key(id) }) else {
                equal("outcome", &MigrationOutcome::NotFound, &result.outcome())?;
                continue;
            };
            let before = self.sagas[index].clone();
            let outcomes = match (before.version == command.version, before.has_ended()) {
                (true, true) => [MigrationOutcome::Duplicate, MigrationOutcome::Ended],
                (true, false) => [MigrationOutcome::Duplicate; 2],
                (false, true) => [MigrationOutcome::Ended; 2],
                (false, false) => [MigrationOutcome::Migrated, MigrationOutcome::Refused],
            };
            if !outcomes.contains(&result.outcome()) {
                return Err(format!("expected one of {outcomes:?}, but got {result:?}"));
            }
            if result.outcome() == MigrationOutcome::Migrated {
                let versions = self.definitions.iter().find(|versions| versions[0].name == before.key.definition);
                let target = versions.and_then(|all| all.get(command.version as usize - 1)).ok_or("no such version")?;
                self.sagas[index] = before.moved_to(target, command.version, self.now)?;
                if command.shared_inbox {
                    self.sagas[index].shares_inboxes_with(&before);
                }
                self.ledger.migrated(&before.key, target)?;
                check_lists(&before, &self.sagas[index], result)?;
                self.hear_resent(&before, index)?;
            }
            equal(
                "version and phase",
                &(before.version, self.sagas[index].phase.into()),
                &(result.from_version, result.phase),
            )?;
        }
        Ok(())
    }

    /// A waiting message may also be sent anew if other outputs travel with it now, since those count as its size.
    fn hear_resent(&mut self, before: &Saga, index: usize) -> Result<(), String> {
        let info = self.info_with_items(&before.key)?.ok_or("a saga is gone")?;
        let after = &mut self.sagas[index];
        for step in &info.steps {
            let Some(live) = before.live.get(&step.name) else { continue };
            let is_other = outputs(before, &step.name, live.undo) != outputs(after, &step.name, live.undo);
            if let Some(message) = after.message_mut(&step.name).filter(|message| is_other && message.lease.is_none()) {
                message.id = message.id.filter(|id| step.message == Some(*id));
            }
        }
        Ok(())
    }
}

/// The answer names the messages that have moved, and the undos that have started.
fn check_lists(before: &Saga, after: &Saga, result: &SagaMigration) -> Result<(), String> {
    let (mut moved, mut undos) = (Steps::new(), Steps::new());
    for (name, live) in &after.live {
        if live.undo && !before.live.get(name).is_some_and(|was| was.undo) {
            undos.insert(split(name).0.to_owned());
        } else if let Some((was, is)) = before.message(name).zip(after.message(name))
            && was.queue != is.queue
        {
            equal(&format!("the lease of {name}, which has moved"), &None, &was.lease)?;
            moved.insert(split(name).0.to_owned());
        }
    }
    equal("moved steps", &moved, &result.moved_steps.iter().cloned().collect())?;
    equal("started undos", &undos, &result.started_undos.iter().cloned().collect())
}

/// The keys whose values differ. The header is left out, since it counts the entries.
fn changed(before: &MemView, after: &MemView) -> BTreeSet<Bytes> {
    let (before, after): (BTreeSet<_>, BTreeSet<_>) = (before.iter().collect(), after.iter().collect());
    before.symmetric_difference(&after).map(|(key, _)| (*key).clone()).filter(|key| key != HEADER_KEY).collect()
}
