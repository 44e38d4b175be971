//! The keys of a saga's messages, and why no queue with keys feeds a saga.

use ticketrail_core::command::{
    Ack, DeleteKeyRule, Failure, PutSaga, SagaChange, SagaDefinition, SagaStep, SagaVerb, SetNamespace, StartSaga,
    UseFormat,
};
use ticketrail_core::query::{KeyHold, KeyHoldReason, MessageState, SagaPhase};
use ticketrail_core::reply::{SagaOutcome, SagaResult, SettleOutcome};

use super::*;
use crate::saga_events::shop::{EVENTS, Shop, event, key, order, step};

pub(super) fn sends(name: &str, key: &str) -> SagaStep {
    SagaStep { queue: name.into(), undo: format!("{name}.undo"), key: key.into(), ..step(name) }
}

fn each(list: &str, inner: SagaStep) -> Vec<SagaStep> {
    vec![SagaStep { each: list.into(), ..step("lines") }, SagaStep { parent: "lines".into(), ..inner }]
}

pub(super) fn definition(steps: Vec<SagaStep>) -> SagaDefinition {
    SagaDefinition { name: "order".into(), deadline_ms: 60_000, steps, ..SagaDefinition::default() }
}

/// `label` and `label.undo` have keys.
pub(super) fn shop(steps: Vec<SagaStep>) -> Shop {
    let mut shop = Shop::empty();
    shop.creates("label", by_seller());
    shop.creates("label.undo", by_seller());
    shop.puts(definition(steps)).expect("a definition");
    shop
}

/// Starts a saga whose header says that its seller is `acme`.
pub(super) fn start(shop: &mut Shop, id: &str, input: &str) -> Result<(), Rejection> {
    let headers = [("seller".to_owned(), "acme".to_owned())].into();
    let start = StartSaga { input: input.to_owned().into(), headers, ..StartSaga::default() };
    let saga = vec![SagaChange { saga: Some(key(id)), verb: Some(SagaVerb::Start(start)) }];
    let Answered::Committed(mut done) = shop.does(Command::Commit(Commit { saga, ..Commit::default() })) else {
        panic!("expected a commit's answer")
    };
    match done.sagas.remove(0) {
        SagaResult { outcome: Some(SagaOutcome::Rejected(why)), .. } => Err(why.rejection.expect("a reason")),
        _ => Ok(()),
    }
}

/// Gives the next message of a queue this verdict.
fn settle(shop: &mut Shop, name: &str, verdict: Verdict) {
    let found = shop.receives(Receive { queues: vec![queue(name)], max: 1, ..Receive::default() });
    assert!(!matches!(shop.settles(&found[0], verdict), SettleOutcome::Rejected(_)));
}

pub(super) fn output(text: &'static str) -> Verdict {
    Verdict::Ack(Ack { output: text.into() })
}

/// The keys of the ready messages; `-`: one has none.
fn keys(shop: &Shop, name: &str) -> Vec<String> {
    shop.peeks(name, MessageState::Ready).into_iter().map(|message| message.key.unwrap_or("-".into())).collect()
}

#[track_caller]
fn is_invalid<T: std::fmt::Debug>(result: Result<T, Rejection>, field: &str, words: &str) {
    let is_it =
        matches!(&result, Err(Rejection::Invalid(wrong)) if wrong.field == field && wrong.reason.contains(words));
    assert!(is_it, "expected {field} to be refused with {words:?}, but got {result:?}");
}

#[track_caller]
fn is_full(result: Result<(), Rejection>, key: &str) {
    let Err(Rejection::Full(full)) = result else { panic!("expected a full key, but got {result:?}") };
    assert_eq!((full.bound.as_str(), full.key.as_deref()), ("key_max_depth", Some(key)));
}

#[test]
fn a_step_and_its_undo_have_the_key_of_the_headers_or_their_own() {
    for (path, expected) in [("", "acme"), ("input.seller", "zeta")] {
        let mut shop = shop(vec![sends("label", path), sends("pay", "")]);
        assert_eq!(start(&mut shop, "o-1", r#"{"seller": "zeta"}"#), Ok(()));
        assert_eq!(keys(&shop, "label"), [expected]);
        shop.works("label");
        settle(&mut shop, "pay", Verdict::Reject(Failure::default()));
        assert_eq!(keys(&shop, "label.undo"), [expected]);
        assert_eq!(shop.works("label.undo")[0].content.headers["seller"], "acme");
        assert_eq!(shop.phase("o-1"), Some(SagaPhase::Compensated));
    }
}

#[test]
fn a_key_is_a_string_or_an_integer() {
    let mut shop = shop(vec![sends("label", "input.seller")]);
    let long = "x".repeat(300);
    let (quoted, hash) = (format!("{long:?}"), crate::model::keys::key_of(&long));
    for (value, expected) in [
        (r#""caf\u00e9 1""#, "café 1"),
        (r#""""#, ""),
        ("42", "42"),
        ("42.0", "42"),
        ("4.2e2", "420"),
        ("-7", "-7"),
        ("0", "0"),
        ("-0.0", "0"),
        ("12345678901234567890123", "12345678901234567890123"),
        (quoted.as_str(), hash.as_str()),
    ] {
        let id = format!("o-{}", shop.at.index);
        assert_eq!(start(&mut shop, &id, &format!(r#"{{"seller": {value}}}"#)), Ok(()), "{value}");
        assert_eq!(keys(&shop, "label"), [expected], "{value}");
        shop.works("label");
    }
}

#[test]
fn a_bad_key_in_the_input_refuses_the_start() {
    let mut shop = shop(vec![sends("pay", ""), sends("label", "input.seller")]);
    for value in ["4.5", "0.05", "1e300", "null", "true", "[1]", "{}"] {
        let refused = start(&mut shop, "o-1", &format!(r#"{{"seller": {value}}}"#));
        is_invalid(refused, "input", "a string or an integer");
    }
    is_invalid(start(&mut shop, "o-1", "{}"), "input", "input.seller");
    assert_eq!(shop.phase("o-1"), None);
}

#[test]
fn the_key_of_a_step_that_is_skipped_is_not_read() {
    let mut shop = shop(vec![SagaStep { when: "has(input.seller)".into(), ..sends("label", "input.seller") }]);
    assert_eq!(start(&mut shop, "o-1", "{}"), Ok(()));
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Completed));
}

#[test]
fn a_key_in_an_earlier_output_is_read_when_its_step_begins() {
    let mut shop = shop(vec![sends("route", ""), sends("label", "steps.route.output.carrier")]);
    assert_eq!(start(&mut shop, "o-1", ""), Ok(()));
    settle(&mut shop, "route", output(r#"{"carrier": 7}"#));
    assert_eq!(keys(&shop, "label"), ["7"]);

    assert_eq!(start(&mut shop, "o-2", ""), Ok(()));
    settle(&mut shop, "route", output(r#"{"carrier": 7.5}"#));
    let failure = shop.saga("o-2").and_then(|saga| saga.failure).expect("a failure");
    assert_eq!((failure.step.as_str(), failure.code.as_str()), ("label", "CONDITION"));
    shop.works("route.undo");
    assert_eq!(shop.phase("o-2"), Some(SagaPhase::Compensated));
    assert_eq!((keys(&shop, "label").len(), keys(&shop, "label.undo").len()), (1, 0));
}

/// In a large input, the items read an excerpt of it.
#[test]
fn each_item_and_its_undo_have_a_key_of_their_own() {
    for padding in [0, 300_000] {
        for (path, expected) in [("item.seller", ["1", "b", "b"]), ("input.store", ["s"; 3])] {
            let mut shop = shop([each("input.lines", sends("label", path)), vec![sends("pay", "")]].concat());
            let lines = r#"[{"seller": "b"}, {"seller": 1}, {"seller": "b"}]"#;
            let input = format!(r#"{{"note": "{}", "store": "s", "lines": {lines}}}"#, "x".repeat(padding));
            assert_eq!(start(&mut shop, "o-1", &input), Ok(()));
            let sorted = |mut keys: Vec<String>| {
                keys.sort();
                keys
            };
            assert_eq!(sorted(keys(&shop, "label")), expected);
            shop.works("label");
            settle(&mut shop, "pay", Verdict::Reject(Failure::default()));
            assert_eq!(sorted(keys(&shop, "label.undo")), expected);
        }
    }
}

#[test]
fn the_items_of_a_held_key_leave_places_to_the_others_in_both_directions() {
    let mut shop = shop([each("input", sends("label", "item")), vec![sends("pay", "")]].concat());
    let lines = [vec!["held"; 50], vec!["a"; 70], vec!["b"; 3], vec!["held"; 50]].concat();
    for name in ["label", "label.undo"] {
        shop.does(rule(name, "held", paused(true)));
    }
    assert_eq!(start(&mut shop, "o-1", &format!("{lines:?}")), Ok(()));
    let work_off = |shop: &mut Shop, name| -> Vec<String> {
        let deliveries = std::iter::repeat_with(|| shop.works(name)).take_while(|some| !some.is_empty()).flatten();
        deliveries.map(|delivery| delivery.saga.expect("a step").message.step).collect()
    };
    let held: Vec<_> = (0..50).chain(123..173).map(|index| format!("label[{index}]")).collect();

    assert_eq!((work_off(&mut shop, "label").len(), keys(&shop, "label").len()), (73, 32));
    shop.does(rule("label", "held", paused(false)));
    assert_eq!(work_off(&mut shop, "label"), held);

    settle(&mut shop, "pay", Verdict::Reject(Failure::default()));
    assert_eq!(work_off(&mut shop, "label.undo").len(), 73);
    shop.does(rule("label.undo", "held", paused(false)));
    assert_eq!(work_off(&mut shop, "label.undo"), held.into_iter().rev().collect::<Vec<_>>());
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Compensated));
}

#[test]
fn the_key_of_a_later_step_shares_the_places_too() {
    let label = SagaStep { parent: "lines".into(), ..sends("label", "item[1]") };
    for stores in [1, 45] {
        let mut shop = shop([each("input", sends("pick", "item[0]")), vec![label.clone()]].concat());
        shop.does(rule("label", "0", paused(true)));
        let lines: Vec<_> = (0..45).map(|line| [line % stores, line / 40]).collect();
        assert_eq!(start(&mut shop, "o-1", &format!("{lines:?}")), Ok(()));
        shop.works("pick");
        assert_eq!(shop.works("label").len(), 5);
    }
}

#[test]
fn only_the_items_that_were_done_out_of_order_are_undone() {
    let mut shop = shop(each("input", sends("label", "item")));
    shop.does(rule("label", "held", paused(true)));
    assert_eq!(start(&mut shop, "o-1", &format!("{:?}", [vec!["held"; 40], vec!["a", "b"]].concat())), Ok(()));
    assert_eq!(shop.works("label").len(), 2);
    shop.waits(60_000);
    assert_eq!(keys(&shop, "label.undo"), ["b", "a"]);
    shop.works("label.undo");
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Compensated));
}

#[test]
fn the_queues_that_a_saga_creates_have_the_keys_of_their_namespace() {
    for (format, expected, limit) in [(11, "-", 0), (12, "acme", 1)] {
        let mut shop = Shop::in_format(UseFormat { format });
        let defaults = Some(QueueSettings { key_max_leased: Some(1), max_depth: Some(7), ..by_seller() });
        shop.does(Command::SetNamespace(SetNamespace { namespace: "shop".into(), defaults, auto_create: None }));
        shop.puts(definition(vec![sends("label", ""), sends("pay", "")])).expect("a definition");
        assert_eq!(start(&mut shop, "o-1", ""), Ok(()));
        assert_eq!(keys(&shop, "label"), [expected]);
        shop.works("label");
        settle(&mut shop, "pay", Verdict::Reject(Failure::default()));
        assert_eq!(keys(&shop, "label.undo"), [expected]);
        let settings = shop.info("label.undo").settings;
        assert_eq!((settings.key_max_leased(), settings.max_depth()), (limit, 1_000_000));
    }
}

#[test]
fn in_a_shared_queue_an_order_finishes_before_new_ones_begin() {
    for settings in [by_seller(), QueueSettings::default()] {
        let mut shop = Shop::empty();
        shop.creates("all", settings);
        let steps = ["reserve", "pay"].map(|name| SagaStep { queue: "all".into(), undo: "all".into(), ..step(name) });
        shop.puts(definition(steps.into())).expect("a definition");
        for number in 1..=20 {
            assert_eq!(start(&mut shop, &format!("o-{number}"), ""), Ok(()));
        }
        for verdict in [output(""), Verdict::Reject(Failure::default()), output("")] {
            settle(&mut shop, "all", verdict);
        }
        assert_eq!(shop.phase("o-1"), Some(SagaPhase::Compensated));
    }
}

#[test]
fn the_steps_of_a_list_rank_between_those_around_it() {
    let mut shop = shop([vec![sends("pay", "")], each("input", sends("label", "")), vec![sends("ship", "")]].concat());
    for (id, done) in [("o-1", &["pay", "label"][..]), ("o-2", &["pay"]), ("o-3", &[])] {
        assert_eq!(start(&mut shop, id, "[1]"), Ok(()));
        done.iter().for_each(|name| settle(&mut shop, name, output("")));
    }
    let queues = ["pay", "label", "ship"].map(queue).into();
    let found = shop.receives(Receive { queues, max: 3, later_steps_first: true, ..Receive::default() });
    let ids: Vec<_> = found.into_iter().filter_map(|one| Some(one.saga?.message.saga.id)).collect();
    assert_eq!(ids, ["o-1", "o-2", "o-3"]);
}

#[test]
fn a_bad_key_in_an_item_refuses_the_start() {
    let mut shop = shop(each("input.lines", sends("label", "item.seller")));
    let refused = start(&mut shop, "o-1", r#"{"lines": [{"seller": "b"}, {"seller": null}]}"#);
    is_invalid(refused, "input", "item.seller");
}

#[test]
fn a_queue_without_key_by_ignores_the_key_of_a_step() {
    let mut shop = shop(vec![sends("plain", "input.seller"), sends("label", "input.seller")]);
    shop.does(rule("label", "zeta", paused(true)));
    shop.does(update("label", QueueSettings { key_by: Some(String::new()), ..QueueSettings::default() }));
    assert_eq!(start(&mut shop, "o-1", r#"{"seller": "zeta"}"#), Ok(()));
    assert_eq!(keys(&shop, "plain"), ["-"]);
    shop.works("plain");
    assert_eq!(keys(&shop, "label"), [""]);
}

#[test]
fn a_key_needs_a_queue_a_path_and_the_format_of_keys() {
    let mut shop = Shop::empty();
    let signal = SagaStep { signal: true, key: "input.seller".into(), ..step("approve") };
    is_invalid(shop.puts(definition(vec![signal])), "steps[0].key", "only beside a queue");
    for path in ["seller", "item.seller", "steps.label.output.seller", "input.a == 1"] {
        is_invalid(shop.puts(definition(vec![sends("label", path)])), "steps[0].key", "expected");
    }
    let put = |path| {
        Command::PutSaga(PutSaga { namespace: "shop".into(), definition: Some(definition(vec![sends("label", path)])) })
    };
    assert!(put("").format() < 11 && update("label", QueueSettings::default()).format() < 11);
    let limit = QueueSettings { key_max_depth: Some(0), ..QueueSettings::default() };
    for command in [
        put("input.seller"),
        update("label", by_seller()),
        update("label", limit.clone()),
        Command::CreateQueue(CreateQueue { queue: None, settings: Some(limit.clone()) }),
        Command::SetNamespace(SetNamespace { defaults: Some(limit), ..SetNamespace::default() }),
        rule("label", "acme", paused(true)),
        Command::DeleteKeyRule(DeleteKeyRule::default()),
    ] {
        assert_eq!(command.format(), 11, "{command:?}");
    }
}

#[test]
fn a_full_key_refuses_a_start_but_not_a_later_step() {
    let one = QueueSettings { key_max_depth: Some(1), ..QueueSettings::default() };
    for (path, key) in [("", "acme"), ("input.seller", "zeta")] {
        let mut shop = shop(vec![sends("pay", ""), sends("label", path)]);
        shop.does(update("label", one.clone()));
        for id in ["o-1", "o-2"] {
            assert_eq!(start(&mut shop, id, r#"{"seller": "zeta"}"#), Ok(()));
        }
        shop.works("pay");
        assert_eq!(keys(&shop, "label"), [key; 2]);
        is_full(start(&mut shop, "o-3", r#"{"seller": "zeta"}"#), key);
        assert_eq!(start(&mut shop, "o-1", r#"{"seller": "zeta"}"#), Ok(()), "it has started before");
        assert_eq!(start(&mut shop, "o-4", r#"{"seller": "other"}"#).is_ok(), !path.is_empty());
    }
    let mut shop = shop(each("input.lines", sends("label", "item")));
    shop.does(update("label", one));
    assert_eq!(start(&mut shop, "o-1", r#"{"lines": ["a"]}"#), Ok(()));
    is_full(start(&mut shop, "o-2", r#"{"lines": ["b", "a"]}"#), "a");
}

#[test]
fn a_saga_whose_key_is_held_past_its_deadline_is_compensated() {
    let mut shop = shop(vec![sends("pay", ""), sends("label", "")]);
    shop.does(rule("label", "acme", KeyRule { rate_milli: Some(10), ..KeyRule::default() }));
    for id in ["o-1", "o-2"] {
        assert_eq!(start(&mut shop, id, ""), Ok(()));
    }
    let hold = |shop: &Shop| shop.saga("o-2").expect("a saga").steps.remove(1).attempts.key_hold;
    shop.works("pay");
    assert_eq!(hold(&shop), None);
    assert_eq!(shop.works("label").len(), 1);
    let more_at = Some(Timestamp(MORNING + 100_000));
    assert_eq!(hold(&shop), Some(KeyHold { key: "acme".into(), reason: KeyHoldReason::Rate, more_at }));
    shop.waits(60_000);
    assert_eq!((keys(&shop, "label").len(), shop.works("pay.undo").len()), (0, 1));
    assert_eq!((shop.phase("o-1"), shop.phase("o-2")), (Some(SagaPhase::Completed), Some(SagaPhase::Compensated)));
}

#[test]
fn a_queue_with_keys_cannot_feed_a_saga() {
    let mut shop = Shop::empty();
    shop.creates(EVENTS, by_seller());
    is_invalid(shop.puts(order()), "events.queue", "has keys");
    // A paused key, or a message with a key, is enough.
    shop.does(rule(EVENTS, "acme", paused(true)));
    shop.does(update(EVENTS, QueueSettings { key_by: Some(String::new()), ..QueueSettings::default() }));
    is_invalid(shop.puts(order()), "events.queue", "has keys");
    shop.sends(vec![event("o-1", "Placed", "{}")]);
    shop.does(rule(EVENTS, "acme", paused(false)));
    is_invalid(shop.puts(order()), "events.queue", "has keys");
    shop.works(EVENTS);
    shop.puts(order()).expect("a plain queue");
    shop.sends(vec![event("o-2", "Placed", "{}")]);
    assert_eq!(shop.takes().acked, 1);
}

#[test]
fn a_queue_that_feeds_a_saga_gets_no_keys() {
    let mut shop = Shop::empty();
    let defaults = SetNamespace { namespace: "shop".into(), defaults: Some(by_seller()), auto_create: None };
    shop.does(Command::SetNamespace(defaults));
    shop.puts(order()).expect("a definition");
    let create = CreateQueue { queue: Some(queue(EVENTS)), settings: Some(by_seller()) };
    is_invalid(shop.tries(Command::CreateQueue(create)), "key_by", "feeds the saga");
    shop.sends(vec![event("o-1", "Placed", "{}")]);
    assert_eq!(shop.info(EVENTS).stats.keys, None);
    is_invalid(shop.tries(update(EVENTS, by_seller())), "key_by", "feeds the saga");
    is_invalid(shop.tries(rule(EVENTS, "acme", paused(true))), "queue", "no key_by");
    assert_eq!(shop.takes().acked, 1);
}

#[test]
fn a_definition_whose_key_would_be_lost_is_refused() {
    for key_by in ["tag:seller", "group"] {
        let mut shop = Shop::empty();
        shop.creates("label", QueueSettings { key_by: Some(key_by.into()), ..by_seller() });
        is_invalid(shop.puts(definition(vec![sends("label", "")])), "steps[0].key", "give the step a `key`");
        let undone_there = SagaStep { undo: "label".into(), ..sends("pay", "") };
        is_invalid(shop.puts(definition(vec![undone_there])), "steps[0].key", "give the step a `key`");
        shop.puts(definition(vec![sends("label", "input.seller")])).expect("a definition");
    }
}

#[test]
fn so_is_a_key_by_that_would_lose_the_key_of_a_stored_definition() {
    let by_tag = || QueueSettings { key_by: Some("tag:seller".into()), ..QueueSettings::default() };
    let mut shop = shop(vec![sends("label", ""), sends("pay", "")]);
    let create = |name| Command::CreateQueue(CreateQueue { queue: Some(queue(name)), settings: Some(by_tag()) });
    let inherited =
        Command::SetNamespace(SetNamespace { namespace: "shop".into(), defaults: Some(by_tag()), auto_create: None });
    for change in [update("label", by_tag()), create("pay.undo"), inherited] {
        is_invalid(shop.tries(change), "key_by", "without a `key`");
    }
    shop.does(create("other"));
    assert_eq!(start(&mut shop, "o-1", "{}"), Ok(()));
    shop.puts(definition(vec![sends("label", "input.seller")])).expect("a definition");
    is_invalid(shop.tries(update("label", by_tag())), "key_by", "in version 1");
    shop.works("label");
    shop.works("pay");
    shop.does(update("label", by_tag()));
}
