//! The search keys that a definition's `search` reads from inputs and outputs.

use ticketrail_core::command::{Overlap, PutSchedule, ScheduleTarget, ScheduledSaga};
use ticketrail_core::query::SagaFilter;
use ticketrail_core::query::SagaPhase::Completed;
use ticketrail_core::{Feature, Rejection};

use super::migrations::migrate;
use super::*;
use crate::saga_events::shop::{self, Shop, event};
use crate::sagas::histories::{cancel, complete, shows};
use crate::sagas::schedules;

const PAY: &str = "payment.hold";
const PAYMENT: &str = "steps.pay.output.payment_id";

fn searched(paths: &[&str]) -> SagaDefinition {
    let search = paths.iter().map(|path| (*path).to_owned()).collect();
    SagaDefinition { search, retention_ms: Some(60_000), ..definition(vec![pay(), signal("approve")]) }
}

fn running(paths: &[&str], input: &str) -> Result<World, String> {
    let mut world = defined(searched(paths))?;
    let outcome = start(&mut world, input)?;
    assert!(matches!(outcome, SagaOutcome::Started(_)), "{outcome:?}");
    Ok(world)
}

fn filter(search_key: &str) -> SagaFilter {
    SagaFilter { namespace: "shop".into(), search_key: search_key.into(), ..SagaFilter::default() }
}

/// The saga shows exactly these keys, and each of them finds it once.
#[track_caller]
fn has_keys(world: &World, expected: &[&str]) -> Done {
    assert_eq!(info(world)?.payload_search_keys, expected);
    for search_key in expected {
        assert_eq!(world.sagas_by(filter(search_key))?, [key("o-1")], "{search_key}");
    }
    Ok(())
}

fn gaps(world: &World) -> Result<Vec<String>, String> {
    Ok(info(world)?.search_gaps.into_iter().map(|gap| gap.path).collect())
}

#[test]
fn each_path_gives_its_key_as_soon_as_it_can_be_read() -> Done {
    let mut world = running(&["input.customer.id", PAYMENT, "steps.approve.output"], r#"{"customer": {"id": "ada"}}"#)?;
    has_keys(&world, &["ada"])?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
    has_keys(&world, &["ada", "p-7"])?;
    assert_eq!(gaps(&world)?, [""; 0]);
    complete(&mut world, "approve", done(r#""bob""#))?;
    has_keys(&world, &["ada", "p-7", "bob"])?;
    for near in ["Ada", "ad", "ada ", "p-"] {
        assert_eq!(world.sagas_by(filter(near))?, [], "{near}");
    }
    Ok(())
}

#[test]
fn a_step_that_is_completed_early_or_after_a_cancel_gives_its_key() -> Done {
    let mut world = running(&[PAYMENT, "steps.approve.output.by"], "{}")?;
    complete(&mut world, "approve", done(r#"{"by": "bob"}"#))?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
    assert_eq!([world.sagas_by(filter("bob"))?, world.sagas_by(filter("p-7"))?], [[key("o-1")], [key("o-1")]]);

    let mut world = running(&[PAYMENT], "{}")?;
    let paying = take(&mut world, PAY, 1)?;
    cancel(&mut world)?;
    settle_all(&mut world, &paying, &acked(r#"{"payment_id": "p-7"}"#))?;
    answer(&mut world, "payment.void", &acked(r#"{"payment_id": "of the undo"}"#))?;
    has_keys(&world, &["p-7"])
}

#[test]
fn strings_integers_and_the_elements_of_lists_are_keys() -> Done {
    let input =
        r#"{"id": 9007199254740993, "debt": -5, "name": "Zo\u00eb", "skus": ["milk", 7, "milk"], "same": "milk"}"#;
    let world = running(&["input.id", "input.debt", "input.name", "input.skus", "input.same"], input)?;
    assert_eq!(gaps(&world)?, [""; 0]);
    has_keys(&world, &["9007199254740993", "-5", "Zoë", "milk", "7"])
}

#[test]
fn a_value_that_is_no_key_leaves_a_gap_which_does_not_quote_it() -> Done {
    let long = format!("{:?}", "secret".repeat(43));
    let wrong = ["null", "true", "4711.5", r#""""#, r#""secret\n""#, r#"{"secret": 4711}"#, r#"[["secret"]]"#, &long];
    let texts = wrong.iter().map(|value| format!(r#"{{"payment_id": {value}}}"#));
    for text in texts.chain(["{}", "", "secret 4711", r#"["secret"]"#].map(String::from)) {
        let mut world = running(&["input.payment_id", PAYMENT], &text)?;
        answer(&mut world, PAY, &acked(&text))?;
        complete(&mut world, "approve", done(""))?;
        shows(&world, Completed, "", &[]);
        has_keys(&world, &[])?;
        assert_eq!(gaps(&world)?, ["input.payment_id", PAYMENT], "{text}");
        for gap in info(&world)?.search_gaps {
            assert!(
                !gap.reason.is_empty() && !gap.reason.contains("secret") && !gap.reason.contains("4711"),
                "{gap:?}"
            );
        }
    }
    Ok(())
}

#[test]
fn a_list_gives_the_keys_that_it_has_up_to_256_bytes_each() -> Done {
    let longest = "x".repeat(256);
    let world = running(&["input"], &format!(r#"["a", true, "{longest}", "{longest}x", 2]"#))?;
    assert_eq!(gaps(&world)?, ["input"]);
    has_keys(&world, &["a", &longest, "2"])
}

#[test]
fn a_saga_has_sixteen_keys_with_those_of_its_start() -> Done {
    let mut world = defined(searched(&["input", PAYMENT]))?;
    let input = format!("{:?}", (1..=20).collect::<Vec<_>>()).into();
    let search_keys = vec!["a".into(), "b".into()];
    change(&mut world, SagaVerb::Start(StartSaga { input, search_keys, ..StartSaga::default() }))?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
    let first: Vec<String> = (1..=13).map(|number| number.to_string()).chain(["p-7".into()]).collect();
    has_keys(&world, &first.iter().map(String::as_str).collect::<Vec<_>>())?;
    assert_eq!((world.sagas_by(filter("14"))?, world.sagas_by(filter("b"))?), (vec![], vec![key("o-1")]));
    assert_eq!(gaps(&world)?, ["input"]);
    Ok(())
}

#[test]
fn the_keys_of_an_earlier_version_give_way_to_those_of_the_target() -> Done {
    let input = format!(r#"{{"skus": {:?}, "email": "ada"}}"#, (1..=16).collect::<Vec<_>>());
    let mut world = running(&["input.skus"], &input)?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
    migrate(&mut world, searched(&["input.email", PAYMENT, "steps.approve.output"]))?;
    complete(&mut world, "approve", done(r#""bob""#))?;
    let kept: Vec<String> = (1..=13).map(|number| number.to_string()).collect();
    has_keys(&world, &[vec!["ada", "p-7"], kept.iter().map(String::as_str).collect(), vec!["bob"]].concat())?;
    assert_eq!((gaps(&world)?, world.sagas_by(filter("14"))?), (vec![], vec![]));
    Ok(())
}

#[test]
fn only_a_query_with_payloads_shows_the_keys() -> Done {
    let world = running(&["input.email", "input.phone"], r#"{"email": "ada@example.com"}"#)?;
    let without = world.ask(&Query::Saga { saga: key("o-1"), with_payloads: false })?;
    let listed = world.ask(&Query::Sagas { filter: filter("ada@example.com"), after: Bytes::new(), limit: 10 })?;
    let (without, listed) = (format!("{without:?}"), format!("{listed:?}"));
    assert!(without.contains("input.phone") && !without.contains("ada@"), "{without}");
    assert!(listed.contains("o-1") && !listed.contains("ada@") && !listed.contains("input.phone"), "{listed}");
    Ok(())
}

#[test]
fn the_keys_are_deleted_with_their_saga() -> Done {
    let mut world = running(&["input.email", PAYMENT], r#"{"email": "ada@example.com"}"#)?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "payment-7"}"#))?;
    complete(&mut world, "approve", done(""))?;
    has_keys(&world, &["ada@example.com", "payment-7"])?;
    world.outage(60_000)?;
    let left = format!("{:?}", world.view);
    assert!(!left.contains("ada@") && !left.contains("payment-7"), "{left}");
    Ok(())
}

#[test]
fn a_saga_that_an_event_starts_gets_its_keys() {
    let mut shop = Shop::empty();
    let search = vec!["input.customer".into(), "steps.approve.output.by".into()];
    shop.puts(SagaDefinition { search, ..shop::order() }).expect("a definition");
    shop.sends(vec![event("o-1", "Placed", r#"{"customer": "ada"}"#)]);
    shop.takes();
    shop.works("pay");
    shop.sends(vec![event("o-1", "Approved", r#"{"by": "bob"}"#)]);
    shop.takes();
    assert_eq!(shop.saga("o-1").expect("a saga").payload_search_keys, ["ada", "bob"]);
}

#[test]
fn a_saga_that_a_schedule_starts_gets_its_keys() -> Done {
    let mut world = defined(SagaDefinition { deadline_ms: 86_400_000, ..searched(&["input.store"]) })?;
    let mut put: PutSchedule = schedules::hourly(&world, "count", Overlap::default());
    let start = StartSaga { input: r#"{"store": "north"}"#.into(), ..StartSaga::default() };
    put.settings.get_or_insert_default().target =
        Some(ScheduleTarget::Saga(ScheduledSaga { definition: "order".into(), start }));
    world.play(Command::PutSchedule(put))?.map_err(|refusal| format!("{refusal:?}"))?;
    schedules::run(&mut world)?;
    assert_eq!(world.sagas_by(filter("north"))?, [world.sagas[0].key.clone()]);
    Ok(())
}

#[test]
fn a_path_that_could_give_no_key_is_refused_with_its_definition() -> Done {
    let mut world = World::in_format(UseFormat::newest())?;
    let steps = [each("lines", "input.lines", vec![reserve()]), vec![pay(), pivot()]].concat();
    let many: Vec<String> = (0..17).map(|number| format!("input.field{number}")).collect();
    let wrong = [
        "",
        "customer",
        "input..id",
        "item.sku",
        "steps.charge.output.id",
        "steps.reserve.output.id",
        "steps.lines.output",
        "steps.confirm.output",
        "steps.pay.done",
    ];
    for search in wrong.iter().map(|path| vec![(*path).to_owned()]).chain([many]) {
        let definition = Some(SagaDefinition { search: search.clone(), ..definition(steps.clone()) });
        let answered = world.play(Command::PutSaga(PutSaga { namespace: "shop".into(), definition }))?;
        let is_named = matches!(&answered, Err(Rejection::Invalid(invalid)) if invalid.field.starts_with("search"));
        assert!(is_named, "{search:?}: {answered:?}");
    }
    Ok(())
}

#[test]
fn a_migration_adds_the_keys_of_its_target() -> Done {
    let mut world = running(&["input.customer"], r#"{"customer": "ada", "email": "ada@example.com"}"#)?;
    answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
    let paths = ["input.customer", "input.email", "input.phone", PAYMENT, "steps.approve.output.by"];
    let steps = vec![SagaStep { after: after(&["pay"]), ..signal("approve") }, SagaStep { after: after(&[]), ..pay() }];
    migrate(&mut world, SagaDefinition { steps, ..searched(&paths) })?;
    has_keys(&world, &["ada", "ada@example.com", "p-7"])?;
    assert_eq!(gaps(&world)?, ["input.phone"]);
    complete(&mut world, "approve", done(r#"{"by": "bob"}"#))?;
    has_keys(&world, &["ada", "ada@example.com", "p-7", "bob"])
}

#[test]
fn search_needs_format_12() {
    let put = |paths| Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(searched(paths)) });
    assert!(put(&[]).format() < 12);
    assert_eq!((put(&["input.id"]).format(), Feature::PayloadSearch.format()), (12, 12));
}

/// Format 11 knows no `search`.
#[test]
fn search_costs_one_row_for_each_key_and_nothing_without() -> Done {
    let written = |format, paths| -> Result<[usize; 2], String> {
        let mut world = World::in_format(UseFormat { format })?;
        define(&mut world, searched(paths))?;
        start(&mut world, r#"{"customer": "ada"}"#)?;
        let by_start = world.keys_written;
        answer(&mut world, PAY, &acked(r#"{"payment_id": "p-7"}"#))?;
        Ok([by_start, world.keys_written])
    };
    let before = written(11, &[])?;
    assert_eq!(written(12, &[])?, before);
    assert_eq!(written(12, &["input.customer", PAYMENT])?, before.map(|keys| keys + 1));
    Ok(())
}
