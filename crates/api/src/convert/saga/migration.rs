//! Migrations of sagas.

use ticketrail_core::command::{MigrateSaga, SagaName};
use ticketrail_core::limits;
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{MigrationCause, MigrationOutcome, MissedUndo, SagaMigration, SagasMigrated};
use ticketrail_proto::v1;

use super::phase_to_wire;
use crate::convert::{field, singleton};
use crate::status::FieldError;

/// The command of a request, or of its dry run. `identity` is the caller's.
pub(crate) fn command(wire: v1::MigrateSagaRequest, identity: String) -> Result<MigrateSaga, FieldError> {
    let v1::MigrateSagaRequest {
        request_id: _,
        namespace,
        definition,
        version,
        ids,
        shadow,
        reason,
        dry_run,
        with_payloads,
        allow_repeats,
        announce,
        allow_branch_changes,
        shared_inbox,
        from_version,
        unmoved_since,
        fences,
    } = wire;
    let saga = SagaName { namespace: field::namespace(namespace)?, name: field::queue_name("definition", definition)? };
    let fences = singleton::fences("", Some(&saga.namespace), fences)?;
    if version == 0 {
        return Err(FieldError::new("version", "expected the target version, from 1, but there is none"));
    }
    if with_payloads && !dry_run {
        return Err(FieldError::new("with_payloads", "expected it only with dry_run, but that is not set"));
    }
    let (count, most) = (ids.len(), limits::MIGRATION_SAGAS);
    if announce && count > 0 {
        return Err(FieldError::new("ids", format!("expected none with announce, but got {count}")));
    }
    if !announce && !(1..=most).contains(&count) {
        return Err(FieldError::new("ids", format!("expected 1 to {most} ids, but got {count}")));
    }
    let id = |(index, id): (usize, String)| match id {
        id if id.is_empty() => Err(FieldError::new(format!("ids[{index}]"), "expected a saga's id, but it is empty")),
        id => field::id(format_args!("ids[{index}]"), id, limits::NAME_BYTES),
    };
    let ids = ids.into_iter().enumerate().map(id).collect::<Result<_, _>>()?;
    Ok(MigrateSaga {
        saga: Some(saga),
        version,
        ids,
        shadow,
        reason: super::reason("", reason)?,
        identity,
        allow_repeats,
        allow_branch_changes,
        shared_inbox,
        from_version,
        unmoved_since,
        fences,
    })
}

/// The results for the first of these ids.
pub(crate) fn results(ids: Vec<String>, migrated: SagasMigrated) -> Vec<v1::SagaMigration> {
    ids.into_iter().zip(migrated.results).map(|(id, migration)| result(id, migration)).collect()
}

fn result(id: String, migration: SagaMigration) -> v1::SagaMigration {
    let SagaMigration {
        outcome,
        from_version,
        phase,
        cause,
        step,
        text,
        started_steps,
        started_undos,
        moved_steps,
        halted,
        missed_undos,
        missed_undos_omitted,
    } = migration;
    let outcome = match MigrationOutcome::try_from(outcome) {
        Ok(MigrationOutcome::Migrated) => v1::SagaMigrationOutcome::Migrated,
        Ok(MigrationOutcome::Duplicate) => v1::SagaMigrationOutcome::Duplicate,
        Ok(MigrationOutcome::Refused) => v1::SagaMigrationOutcome::Refused,
        Ok(MigrationOutcome::Ended) => v1::SagaMigrationOutcome::Ended,
        Ok(MigrationOutcome::NotFound) => v1::SagaMigrationOutcome::NotFound,
        Err(_) => v1::SagaMigrationOutcome::Unspecified,
    };
    let cause = cause.and_then(|cause| MigrationCause::try_from(cause).ok());
    let missed = |MissedUndo { step, queue, unknown, output, sent_to, given_up }| v1::SagaMissedUndo {
        step,
        queue,
        unknown,
        output,
        sent_to,
        given_up,
    };
    v1::SagaMigration {
        id,
        outcome: outcome.into(),
        from_version,
        phase: SagaPhase::try_from(phase).map(phase_to_wire).unwrap_or_default().into(),
        cause: cause.map(MigrationCause::name).unwrap_or_default().to_owned(),
        step,
        text,
        started_steps,
        started_undos,
        moved_steps,
        halted,
        missed_undos: missed_undos.into_iter().map(missed).collect(),
        missed_undos_omitted,
    }
}
