//! The model follows plain queues beside work that a history leaves out.

use ticketrail_audit::lines::Lines;
use ticketrail_audit::log::{Before, Step};
use ticketrail_core::command::{
    Commit, Content, CreateQueue, Enqueue, InitCluster, OnExpired, PutSaga, QueueRef, QueueSettings, Receive,
    SagaChange, SagaDefinition, SagaKey, SagaStep, SagaVerb, StartSaga, Tick,
};
use ticketrail_core::{Command, Entry, LogPosition, MemView, Request, Timestamp, apply};
use ticketrail_history::format::{AuditLine, body};
use ticketrail_history::model::{Model, Stop};

/// Applies one command each second.
fn audit(commands: impl IntoIterator<Item = Command>) -> anyhow::Result<Vec<AuditLine>> {
    let (mut view, mut lines, mut audit) = (MemView::new(), Lines::default(), Vec::new());
    for (command, index) in commands.into_iter().zip(1..) {
        let entry = &Entry::new(Timestamp(index * 1_000), vec![Request::anonymous(command)]);
        let at = LogPosition { term: 1, index };
        let (before, outcome) = (&Before::of(&view, entry)?, &apply(&view, at, entry)?);
        view.commit(&outcome.writes);
        audit.extend(lines.of(&Step { at, bytes: &entry.to_bytes(), entry, outcome, before, view: &view })?);
    }
    Ok(audit)
}

fn replay(audit: &[AuditLine]) -> Result<(), Stop> {
    let mut model = Model::new();
    audit.iter().try_for_each(|line| model.step(line))
}

#[test]
fn an_expiry_creates_a_dead_letter_queue_after_a_saga_has_used_a_queue_id() -> anyhow::Result<()> {
    let queue = |name: &str| QueueRef { namespace: "default".into(), name: name.into() };
    let settings = QueueSettings { on_expired: Some(OnExpired::DeadLetter.into()), ..QueueSettings::default() };
    let steps = vec![SagaStep { name: "pay".into(), queue: "pay".into(), ..SagaStep::default() }];
    let definition = SagaDefinition { name: "order".into(), steps, deadline_ms: 900_000, ..SagaDefinition::default() };
    let saga = SagaKey { namespace: "default".into(), definition: "order".into(), id: "o-1".into(), shadow: false };
    let start = SagaChange { saga: Some(saga), verb: Some(SagaVerb::Start(StartSaga::default())) };
    let content = Content { body: body::make(1, 8).into(), ..Content::default() };
    let expiring = Enqueue { message: Some(content), ttl_ms: 500, ..Enqueue::default() };
    let mut audit = audit([
        Command::InitCluster(InitCluster { secret: vec![7; 32].into(), restored_ms: 0 }),
        Command::CreateQueue(CreateQueue { queue: Some(queue("mail")), settings: Some(settings) }),
        Command::PutSaga(PutSaga { namespace: "default".into(), definition: Some(definition) }),
        Command::Commit(Commit { saga: vec![start], atomic: true, ..Commit::default() }),
        Command::Commit(Commit { queues: vec![queue("mail")], enqueue: vec![expiring], ..Commit::default() }),
        Command::Tick(Tick {}),
        Command::Receive(Receive { queues: vec![queue("mail.dlq")], max: 1, ..Receive::default() }),
    ])?;
    assert_eq!(replay(&audit), Ok(()));

    // The id of the delivery is still compared, and the model cannot count it.
    audit.iter_mut().for_each(|line| line.created.clear());
    assert!(matches!(replay(&audit), Err(Stop::Wrong(mismatch)) if mismatch.text.contains("Grant { q: 2,")));
    Ok(())
}
