//! How a migration of sagas is printed.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};
use ticketrail_client::saga::{MigrationCause, MigrationOutcome, MissedUndo, SagaMigration};

use super::saga_step::payload;
use crate::output::{Card, Row};

/// How many ids a table shows of a group of sagas.
const EXAMPLES: usize = 3;

/// What a migration has done with one saga, or would do.
#[derive(Debug, Serialize)]
pub(crate) struct MigrationLine {
    pub(crate) id: String,
    shadow: bool,
    #[serde(serialize_with = "outcome_name")]
    outcome: MigrationOutcome,
    from_version: u32,
    phase: Option<&'static str>,
    cause: Option<String>,
    step: String,
    text: String,
    started_steps: Vec<String>,
    started_undos: Vec<String>,
    moved_steps: Vec<String>,
    halted: bool,
    /// The card lists those of all sagas together.
    #[serde(skip)]
    missed_undos: Vec<MissedUndoLine>,
    pub(crate) missed_undos_omitted: u32,
}

fn outcome_name<S: Serializer>(outcome: &MigrationOutcome, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(outcome.as_str())
}

impl MigrationLine {
    pub(crate) fn new(result: SagaMigration, shadow: bool, with_outputs: bool) -> Self {
        let missed = result.missed_undos.iter().map(|undo| MissedUndoLine::new(&result, shadow, undo, with_outputs));
        let missed_undos = missed.collect();
        let is_unknown = result.outcome == MigrationOutcome::Other;
        let cause = result.cause.map(|cause| cause.as_str().to_owned());
        Self {
            id: result.id,
            shadow,
            outcome: result.outcome,
            from_version: result.from_version,
            phase: (result.from_version > 0).then(|| result.phase.as_str()),
            cause: cause.or_else(|| is_unknown.then(|| "other".to_owned())),
            step: result.step,
            text: result.text,
            started_steps: result.started_steps,
            started_undos: result.started_undos,
            moved_steps: result.moved_steps,
            halted: result.halted,
            missed_undos,
            missed_undos_omitted: result.missed_undos_omitted,
        }
    }

    fn has_missed(&self) -> bool {
        !self.missed_undos.is_empty() || self.missed_undos_omitted > 0
    }
}

fn name(id: &str, shadow: bool) -> String {
    if shadow { format!("{id} (shadow)") } else { id.to_owned() }
}

/// The first few of some sagas.
fn examples(sagas: &[&MigrationLine]) -> String {
    let names: Vec<String> = sagas.iter().take(EXAMPLES).map(|saga| name(&saga.id, saga.shadow)).collect();
    names.join(", ") + if sagas.len() > EXAMPLES { ", …" } else { "" }
}

/// What a report says besides the results.
#[derive(Debug)]
pub(crate) struct Heading {
    pub(crate) definition: String,
    pub(crate) to_version: u32,
    pub(crate) dry_run: bool,
    pub(crate) complete: bool,
    pub(crate) with_outputs: bool,
    /// Whether the sagas were named.
    pub(crate) by_id: bool,
    /// Selected sagas without a result, because they had the target version.
    pub(crate) at_target: usize,
}

/// What a migration has done, or would do.
#[derive(Debug, Serialize)]
pub(crate) struct MigrationCard {
    definition: String,
    to_version: u32,
    dry_run: bool,
    /// Whether every selected saga was tried.
    pub(crate) complete: bool,
    pub(crate) migrated: usize,
    /// Sagas that had the target version already.
    duplicates: usize,
    pub(crate) refused: usize,
    pub(crate) ended: usize,
    pub(crate) not_found: usize,
    /// For each step, in how many sagas it has started.
    started_steps: BTreeMap<String, usize>,
    started_undos: BTreeMap<String, usize>,
    moved_steps: BTreeMap<String, usize>,
    halted: usize,
    pub(crate) refusals: Vec<RefusalLine>,
    pub(crate) with_outputs: bool,
    pub(crate) missed_undos: Vec<MissedUndoLine>,
    /// Each result. A saga that has ended is here only if it was named, or has missed an undo.
    pub(crate) sagas: Vec<MigrationLine>,
    /// Ended sagas that have missed an undo.
    #[serde(skip)]
    with_missed_undos: usize,
}

impl MigrationCard {
    pub(crate) fn new(heading: Heading, mut sagas: Vec<MigrationLine>) -> Self {
        let Heading { definition, to_version, dry_run, complete, with_outputs, by_id, at_target } = heading;
        let count = |sagas: &[MigrationLine], outcome| sagas.iter().filter(|saga| saga.outcome == outcome).count();
        let ended = count(&sagas, MigrationOutcome::Ended);
        sagas.retain(|saga| by_id || saga.outcome != MigrationOutcome::Ended || saga.has_missed());
        let refusals = RefusalLine::all(&sagas);
        Self {
            definition,
            to_version,
            dry_run,
            complete,
            migrated: count(&sagas, MigrationOutcome::Migrated),
            duplicates: count(&sagas, MigrationOutcome::Duplicate) + at_target,
            refused: refusals.iter().map(|group| group.count).sum(),
            ended,
            not_found: count(&sagas, MigrationOutcome::NotFound),
            started_steps: tally(sagas.iter().flat_map(|saga| &saga.started_steps)),
            started_undos: tally(sagas.iter().flat_map(|saga| &saga.started_undos)),
            moved_steps: tally(sagas.iter().flat_map(|saga| &saga.moved_steps)),
            halted: sagas.iter().filter(|saga| saga.halted).count(),
            refusals,
            with_outputs,
            with_missed_undos: sagas
                .iter()
                .filter(|saga| saga.outcome == MigrationOutcome::Ended && saga.has_missed())
                .count(),
            missed_undos: sagas.iter_mut().flat_map(|saga| std::mem::take(&mut saga.missed_undos)).collect(),
            sagas,
        }
    }

    /// Whether a saga has not moved for this cause.
    pub(crate) fn has_refused(&self, cause: MigrationCause) -> bool {
        self.refusals.iter().any(|group| group.cause == cause.as_str())
    }

    /// The number of some sagas, and a few of their ids. `None`: there are none.
    fn some(&self, is_one: impl Fn(&MigrationLine) -> bool) -> Option<String> {
        let sagas: Vec<&MigrationLine> = self.sagas.iter().filter(|saga| is_one(saga)).collect();
        (!sagas.is_empty()).then(|| format!("{}: {}", sagas.len(), examples(&sagas)))
    }
}

fn tally<'a>(steps: impl Iterator<Item = &'a String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for step in steps {
        *counts.entry(step.clone()).or_default() += 1;
    }
    counts
}

impl Card for MigrationCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let [moved, started, undone, requeued, halted] = match self.dry_run {
            true => ["would move", "would start", "would undo", "would change queue", "would be halted"],
            false => ["moved", "started", "undo sent", "changed queue", "halted"],
        };
        let mut fields = vec![
            ("migration", format!("{} to version {}", self.definition, self.to_version)),
            (moved, self.migrated.to_string()),
        ];
        for (label, steps) in
            [(started, &self.started_steps), (undone, &self.started_undos), (requeued, &self.moved_steps)]
        {
            let sagas = |count: usize| if count == 1 { "1 saga".to_owned() } else { format!("{count} sagas") };
            fields.extend(steps.iter().map(|(step, count)| (label, format!("{step}, in {}", sagas(*count)))));
        }
        fields.extend(self.some(|saga| saga.halted).map(|sagas| (halted, format!("{sagas}; see `rail saga stuck`"))));
        if self.duplicates > 0 {
            fields.push(("had that version", self.duplicates.to_string()));
        }
        fields.push(("refused", self.refused.to_string()));
        if self.ended > 0 {
            let missed = format!(", of which {} missed an undo", self.with_missed_undos);
            fields.push(("had ended", format!("{}{}", self.ended, if self.dry_run { &missed } else { "" })));
        }
        fields.extend(self.some(|saga| saga.outcome == MigrationOutcome::NotFound).map(|sagas| ("not found", sagas)));
        fields
    }
}

/// The sagas of one version that are refused for the same cause, at the same steps.
#[derive(Debug, Serialize)]
pub(crate) struct RefusalLine {
    cause: String,
    step: String,
    from_version: u32,
    count: usize,
    /// The refusal of the first of them.
    text: String,
    ids: Vec<String>,
    shadow_ids: Vec<String>,
    #[serde(skip)]
    examples: String,
}

impl RefusalLine {
    /// The groups, largest first.
    fn all(sagas: &[MigrationLine]) -> Vec<Self> {
        let mut groups: BTreeMap<(&str, &str, u32, &str), Vec<&MigrationLine>> = BTreeMap::new();
        for saga in sagas {
            if let Some(cause) = &saga.cause {
                // A text can name further steps, by which an operator decides whether to overrule a refusal. Only this one quotes data.
                let steps = if cause == MigrationCause::Unreadable.as_str() { "" } else { saga.text.as_str() };
                groups.entry((cause, &saga.step, saga.from_version, steps)).or_default().push(saga);
            }
        }
        let lines = groups.into_iter().map(|((cause, step, from_version, _), sagas)| {
            let ids = |shadow| sagas.iter().filter(|saga| saga.shadow == shadow).map(|saga| saga.id.clone()).collect();
            Self {
                cause: cause.to_owned(),
                step: step.to_owned(),
                from_version,
                count: sagas.len(),
                text: sagas.first().map(|saga| saga.text.clone()).unwrap_or_default(),
                ids: ids(false),
                shadow_ids: ids(true),
                examples: examples(&sagas),
            }
        });
        let mut lines: Vec<Self> = lines.collect();
        lines.sort_by_key(|line| std::cmp::Reverse(line.count));
        lines
    }
}

impl Row for RefusalLine {
    const COLUMNS: &'static [&'static str] = &["REFUSED", "CAUSE", "STEP", "VERSION", "SAGAS", "WHY"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.count.to_string(),
            self.cause.clone(),
            self.step.clone(),
            self.from_version.to_string(),
            self.examples.clone(),
            self.text.clone(),
        ]
    }
}

/// An undo that the target version would have sent to its queue, and that the saga will not send there.
#[derive(Debug, Serialize)]
pub(crate) struct MissedUndoLine {
    id: String,
    shadow: bool,
    phase: &'static str,
    step: String,
    /// The queue of the undo in the target version.
    queue: String,
    /// Whether the step ended without an answer, so that it may have had no effect.
    unknown: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_base64: Option<String>,
    /// The other queue to which the saga has sent the undo.
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_to: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    given_up: bool,
}

impl MissedUndoLine {
    fn new(saga: &SagaMigration, shadow: bool, undo: &MissedUndo, with_output: bool) -> Self {
        let (output, output_base64) = payload(&undo.output, with_output);
        Self {
            id: saga.id.clone(),
            shadow,
            phase: saga.phase.as_str(),
            step: undo.step.clone(),
            queue: undo.queue.clone(),
            unknown: undo.unknown,
            output,
            output_base64,
            sent_to: undo.sent_to.clone(),
            given_up: undo.given_up,
        }
    }
}

impl Row for MissedUndoLine {
    const COLUMNS: &'static [&'static str] = &["SAGA", "STEP", "STATE", "MISSED UNDO", "OUTPUT"];

    fn cells(&self) -> Vec<String> {
        let base64 = || self.output_base64.as_ref().map(|text| format!("base64:{text}"));
        vec![
            name(&self.id, self.shadow),
            self.step.clone(),
            match &self.sent_to {
                Some(queue) if self.given_up => format!("undo given up in {queue}"),
                Some(queue) => format!("undone by {queue}"),
                None => if self.unknown { "unknown" } else { "done" }.to_owned(),
            },
            self.queue.clone(),
            self.output.clone().or_else(base64).unwrap_or_default(),
        ]
    }
}
