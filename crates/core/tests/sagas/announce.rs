//! The events that sagas publish. No topic, however full or missing, stops a saga.

use bytes::Bytes;
use ticketrail_core::command::{
    Ack, CancelSaga, Command, CreateQueue, CreateTopic, DeleteSaga, OnFull, PutSaga, QueueSettings, Receive,
    SagaChange, SagaDefinition, SagaEnd, SagaKey, SagaName, SagaStep, SagaVerb, Settle, StartSaga, Subscribe, TopicRef,
    UseFormat, Verdict,
};
use ticketrail_core::limits;
use ticketrail_core::query::{MessageInfo, SagaEventKind, SagaPhase};
use ticketrail_core::reply::Answered;

use crate::sagas::story::commit;
use crate::sagas::world::{BEFORE_CHECKS, World, key, queue};

type Done = Result<(), String>;

const INPUT: &str = "three coffees";
const RETENTION_MS: u64 = 1_000;

fn play(world: &mut World, command: Command) -> Result<Answered, String> {
    world.play(command)?.map_err(|refusal| format!("{refusal:?}"))
}

/// A worker, then the pivot, which happens at once and is published.
fn order() -> Vec<SagaStep> {
    let publish = String::from("order-events");
    vec![
        SagaStep { name: "stock".into(), queue: "stock".into(), undo: "unstock".into(), ..SagaStep::default() },
        SagaStep { name: "confirm".into(), pivot: true, status: "CONFIRMED".into(), publish, ..SagaStep::default() },
    ]
}

fn define(world: &mut World, steps: Vec<SagaStep>) -> Done {
    let definition = SagaDefinition {
        name: "order".into(),
        steps,
        deadline_ms: 60_000,
        retention_ms: Some(RETENTION_MS),
        cancelled: Some(SagaEnd { status: "CANCELLED".into(), publish: "order-events".into() }),
        ..SagaDefinition::default()
    };
    play(world, Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition) })).map(drop)
}

fn subscribe(world: &mut World, name: &str, on_full: OnFull) -> Done {
    let topic = Some(TopicRef { namespace: "shop".into(), name: "order-events".into() });
    play(world, Command::CreateTopic(CreateTopic { topic: topic.clone(), ..CreateTopic::default() }))?;
    let subscribe =
        Subscribe { topic, queue: name.into(), filter: None, on_full: on_full.into(), auto_create: true, from: None };
    play(world, Command::Subscribe(subscribe)).map(drop)
}

fn change(world: &mut World, saga: SagaKey, verb: SagaVerb) -> Done {
    play(world, commit(vec![SagaChange { saga: Some(saga), verb: Some(verb) }], vec![], true)).map(drop)
}

fn start(world: &mut World, saga: SagaKey, input: Bytes) -> Done {
    change(world, saga, SagaVerb::Start(StartSaga { input, ..StartSaga::default() }))
}

/// A worker does the step of every saga that waits for it.
fn work(world: &mut World, name: &str) -> Done {
    let known = world.tokens.len();
    let receive = Receive { queues: vec![queue(name)], max: 10, lease_ms: 30_000, ..Receive::default() };
    play(world, Command::Receive(receive))?;
    let tokens = world.tokens.get(known..).unwrap_or_default().to_vec();
    assert!(!tokens.is_empty(), "expected messages in {name}");
    let acks =
        tokens.into_iter().map(|token| Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None });
    play(world, commit(vec![], acks.collect(), true)).map(drop)
}

/// Type, group, tags and body of an event.
fn said(message: &MessageInfo) -> String {
    let tags: Vec<String> = message.content.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let body = String::from_utf8_lossy(&message.content.body);
    format!("{} of {}: {}: {body}", message.content.r#type, message.group, tags.join(" "))
}

/// The phase of a saga, and the codes of its events that could not be published.
fn unpublished(world: &World, saga: &SagaKey) -> Result<(SagaPhase, Vec<String>), String> {
    let info = world.info(saga)?.ok_or("no such saga")?;
    let unpublished = info.events.into_iter().filter(|event| event.kind == SagaEventKind::NotPublished);
    Ok((info.phase, unpublished.map(|event| format!("{} {}: {}", event.step, event.code, event.text)).collect()))
}

#[test]
fn sagas_publish_their_steps_and_their_cancel() -> Done {
    let mut world = World::new()?;
    define(&mut world, order())?;
    subscribe(&mut world, "mail", OnFull::Grow)?;
    start(&mut world, key("o-1"), INPUT.into())?;
    assert!(world.messages("mail")?.is_empty(), "the first step publishes nothing");
    work(&mut world, "stock")?;
    start(&mut world, key("o-2"), INPUT.into())?;
    change(&mut world, key("o-2"), SagaVerb::Cancel(CancelSaga::default()))?;
    let events: Vec<String> = world.messages("mail")?.iter().map(said).collect();
    let expected = [
        "saga.step_done of o-1: definition=order status=CONFIRMED step=confirm: three coffees",
        "saga.cancelled of o-2: definition=order status=CANCELLED: three coffees",
    ];
    assert_eq!(events, expected);
    assert_eq!(unpublished(&world, &key("o-1"))?, (SagaPhase::Completed, vec![]));
    Ok(())
}

#[test]
fn a_saga_goes_on_without_its_topic() -> Done {
    let mut world = World::new()?;
    define(&mut world, order())?;
    start(&mut world, key("o-1"), INPUT.into())?;
    work(&mut world, "stock")?;
    let expected = vec!["confirm topic_not_found: order-events".to_owned()];
    assert_eq!(unpublished(&world, &key("o-1"))?, (SagaPhase::Completed, expected));
    Ok(())
}

#[test]
fn a_full_subscription_takes_the_events_of_sagas() -> Done {
    let mut world = World::new()?;
    define(&mut world, order())?;
    let settings = Some(QueueSettings { max_depth: Some(1), ..QueueSettings::default() });
    play(&mut world, Command::CreateQueue(CreateQueue { queue: Some(queue("mail")), settings }))?;
    subscribe(&mut world, "mail", OnFull::Refuse)?;
    for id in ["o-1", "o-2"] {
        start(&mut world, key(id), INPUT.into())?;
        work(&mut world, "stock")?;
        assert_eq!(unpublished(&world, &key(id))?, (SagaPhase::Completed, vec![]));
    }
    assert_eq!(world.messages("mail")?.len(), 2);
    Ok(())
}

#[test]
fn a_shadow_publishes_nothing() -> Done {
    let mut world = World::new()?;
    define(&mut world, order())?;
    subscribe(&mut world, "mail", OnFull::Grow)?;
    let shadow = SagaKey { shadow: true, ..key("o-1") };
    start(&mut world, shadow.clone(), INPUT.into())?;
    change(&mut world, shadow.clone(), SagaVerb::Cancel(CancelSaga::default()))?;
    assert_eq!(unpublished(&world, &shadow)?, (SagaPhase::Compensated, vec![]));
    assert!(world.messages("mail")?.is_empty());
    Ok(())
}

/// Runs a saga with the most steps, which all publish the largest input at once. The world refuses an entry that writes too much.
fn overfill(world: &mut World) -> Done {
    let publish =
        |number: usize| SagaStep { name: format!("s{number}"), publish: "order-events".into(), ..SagaStep::default() };
    define(world, (0..limits::SAGA_STEPS).map(publish).collect())?;
    subscribe(world, "mail", OnFull::Grow)?;
    start(world, key("o-1"), vec![b'x'; limits::BODY_BYTES].into())
}

#[test]
fn events_that_would_fill_an_entry_follow_in_their_order_and_outlast_their_saga() -> Done {
    for is_deleted in [false, true] {
        let mut world = World::in_format(UseFormat::newest())?;
        overfill(&mut world)?;
        assert_eq!(unpublished(&world, &key("o-1"))?, (SagaPhase::Completed, vec![]));
        assert_eq!(world.messages("mail")?.len(), 3);
        if is_deleted {
            play(
                &mut world,
                Command::DeleteSaga(DeleteSaga {
                    saga: Some(SagaName { namespace: "shop".into(), name: "order".into() }),
                }),
            )?;
            world.pass(RETENTION_MS)?;
        }
        for _ in 0..limits::SAGA_STEPS / 3 {
            world.pass(1)?;
        }
        for number in 0..limits::SAGA_STEPS {
            assert_eq!(world.messages("mail")?[0].content.tags["step"], format!("s{number}"));
            let receive = Receive { queues: vec![queue("mail")], max: 1, auto_ack: true, ..Receive::default() };
            play(&mut world, Command::Receive(receive))?;
        }
        assert!(world.messages("mail")?.is_empty());
    }
    Ok(())
}

#[test]
fn events_that_would_fill_an_entry_are_left_out_before_format_12() -> Done {
    let mut world = World::in_format(BEFORE_CHECKS)?;
    overfill(&mut world)?;
    let (phase, left_out) = unpublished(&world, &key("o-1"))?;
    assert_eq!((phase, world.messages("mail")?.len()), (SagaPhase::Completed, 3));
    assert!(left_out.iter().all(|event| event.ends_with("too_many_at_once: order-events")), "{left_out:?}");
    assert_eq!(left_out.len(), 29);
    Ok(())
}
