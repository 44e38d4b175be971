//! Undos and later steps come first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ticketrail_core::command::{
    DependencyNames, DependencyRef, DependencySettings, Failure, PutDependency, Release, SagaChange, SagaDefinition,
    SagaKey, SagaStep, SagaVerb, StartSaga,
};

use super::sagas::{definition, output};
use super::*;
use crate::saga_events::shop::{Shop, key, step};

/// Starts sagas of a definition that is named after the queues of its steps, a letter for each. Their undos go to `u`.
fn flood(shop: &mut Shop, queues: &str, count: usize) {
    let sends = |(number, name): (usize, char)| SagaStep {
        queue: name.into(),
        undo: "u".into(),
        ..step(&format!("s{number}"))
    };
    let steps = queues.chars().enumerate().map(sends).collect();
    shop.puts(SagaDefinition { name: queues.into(), ..definition(steps) }).expect("a definition");
    let start = |number: usize| SagaChange {
        saga: Some(SagaKey { definition: queues.into(), ..key(&format!("{queues}-{number}")) }),
        verb: Some(SagaVerb::Start(StartSaga {
            headers: [("seller".into(), (number % 30).to_string())].into(),
            ..StartSaga::default()
        })),
    };
    shop.does(Command::Commit(Commit { saga: (0..count).map(start).collect(), atomic: true, ..Commit::default() }));
}

fn receive(shop: &mut Shop, queues: &str, max: usize) -> Vec<Delivery> {
    let queues = BTreeSet::from_iter(queues.chars()).iter().map(|name| queue(&name.to_string())).collect();
    shop.receives(Receive { queues, max: max as u32, ..Receive::default() })
}

/// The saga's id and the step.
fn step_of(delivery: &Delivery) -> (String, String) {
    let message = &delivery.saga.as_ref().expect("a step").message;
    (message.saga.id.clone(), message.step.clone())
}

#[test]
fn a_begun_order_waits_for_at_most_twice_the_concurrency() {
    let floods: [&[&str]; 6] =
        [&["abcdefgh"], &["aaaaaaaa"], &["ababab"], &["abcdea"], &["bc", "ab"], &["abcde", "ff"]];
    for definitions in floods {
        for (concurrency, has_keys) in [(1, false), (2, true), (8, false), (8, true)] {
            let (mut shop, queues) = (Shop::empty(), definitions.concat() + "u");
            if has_keys {
                shop.creates("a", by_seller());
            }
            definitions.iter().for_each(|queues| flood(&mut shop, queues, 60));
            let (mut running, mut waiting_since, mut jobs) = (VecDeque::new(), BTreeMap::new(), 0usize);
            while jobs < 150 {
                for delivery in receive(&mut shop, &queues, concurrency - running.len()) {
                    waiting_since.remove(&step_of(&delivery).0);
                    running.push_back(delivery);
                    jobs += 1;
                }
                let longest = waiting_since.values().map(|since| jobs - since).max().unwrap_or(0);
                assert!(
                    longest <= 2 * concurrency,
                    "{definitions:?}, {concurrency} at a time: {waiting_since:?} at {jobs}"
                );
                let done = running.pop_front().expect("a job");
                let (id, step) = step_of(&done);
                let fails = id.ends_with('3') && step == "s1";
                shop.settles(&done, if fails { Verdict::Reject(Failure::default()) } else { output("") });
                let last = format!("s{}", id.find('-').expect("a number") - 1);
                if fails || (step != last && done.saga.is_some_and(|of| !of.message.undo)) {
                    waiting_since.insert(id, jobs);
                }
            }
        }
    }
}

#[test]
fn queues_of_the_same_rank_take_turns() {
    let mut shop = Shop::empty();
    ["a", "b", "c"].iter().for_each(|queues| flood(&mut shop, queues, 5));
    let order: Vec<_> = (0..5).map(|_| step_of(&receive(&mut shop, "abc", 1)[0]).0).collect();
    assert_eq!(order, ["a-0", "b-0", "c-0", "a-1", "b-1"]);
}

#[test]
fn they_also_take_turns_under_a_shared_limit() {
    let mut shop = Shop::empty();
    let dependency = Some(DependencyRef { namespace: "shop".into(), name: "gateway".into() });
    let settings = Some(DependencySettings { max_leased: Some(1), ..DependencySettings::default() });
    shop.does(Command::PutDependency(PutDependency { dependency, settings }));
    for name in ["a", "b"] {
        let dependencies = Some(DependencyNames { names: vec!["gateway".into()] });
        shop.creates(name, QueueSettings { dependencies, ..QueueSettings::default() });
        flood(&mut shop, name, 5);
    }
    for expected in ["a-0", "b-0", "a-1"] {
        let delivery = receive(&mut shop, "ab", 8).remove(0);
        assert_eq!(step_of(&delivery).0, expected);
        shop.settles(&delivery, output(""));
    }
    // During each job, a queue without that limit overtakes both until they starve.
    for expected in ["b-1", "a-2", "b-2"] {
        let delivery = receive(&mut shop, "abc", 8).remove(0);
        assert_eq!(step_of(&delivery).0, expected);
        shop.sends_to("c", (0..100).map(sold_by).collect());
        assert_eq!(receive(&mut shop, "abc", 100).len(), 100);
        shop.settles(&delivery, output(""));
    }
}

#[test]
fn the_later_steps_of_a_key_do_not_starve_its_new_ones() {
    let mut shop = Shop::empty();
    shop.creates("a", by_seller());
    flood(&mut shop, "a", 3);
    flood(&mut shop, "ba", 1);
    shop.works("b");
    let order: Vec<_> = receive(&mut shop, "a", 4).iter().map(|delivery| step_of(delivery).0).collect();
    assert_eq!(order, ["ba-0", "a-0", "a-1", "a-2"]);
}

/// A shop whose queue `u` has no keys, 30 keys, or all messages under one key.
fn shops() -> [Shop; 3] {
    let one_key = QueueSettings { key_by: Some("header:absent".into()), ..by_seller() };
    [QueueSettings::default(), by_seller(), one_key].map(|settings| {
        let mut shop = Shop::empty();
        shop.creates("u", settings);
        shop
    })
}

fn release(shop: &mut Shop, deliveries: &[Delivery]) {
    for delivery in deliveries {
        shop.settles(delivery, Verdict::Release(Release::default()));
    }
}

#[test]
fn returned_first_steps_delay_no_later_step_and_no_undo() {
    for queues in ["ab", "ub", "uu"] {
        for mut shop in shops() {
            flood(&mut shop, queues, 90);
            let first_steps = receive(&mut shop, queues, 90);
            for half in first_steps.chunks(45) {
                release(&mut shop, &half[1..]);
                shop.settles(&half[0], output(""));
            }
            for delivery in receive(&mut shop, queues, 2) {
                assert_eq!(step_of(&delivery).1, "s1", "{queues}");
                shop.settles(&delivery, Verdict::Reject(Failure::default()));
            }
            for attempt in 1..=2 {
                let undos = receive(&mut shop, "abu", 2);
                let count = undos.iter().flat_map(|delivery| &delivery.saga).filter(|of| of.message.undo).count();
                assert_eq!(count, 2, "{queues}, attempt {attempt}");
                release(&mut shop, &undos);
            }
            assert_eq!(receive(&mut shop, "abu", 100).len(), 90);
        }
    }
}

#[test]
fn later_steps_that_keep_returning_starve_neither_new_nor_returned_first_steps() {
    for mut shop in shops() {
        flood(&mut shop, "uu", 6);
        let first_steps = receive(&mut shop, "u", 5);
        release(&mut shop, &first_steps[2..]);
        for delivery in &first_steps[..2] {
            shop.settles(delivery, output(""));
        }
        let mut served = BTreeSet::new();
        for _ in 0..6 * 33 {
            let deliveries = receive(&mut shop, "u", 1);
            served.insert(step_of(&deliveries[0]));
            release(&mut shop, &deliveries);
        }
        assert_eq!(served.len(), 6, "{served:?}");
    }
}

#[test]
fn an_empty_queue_forgets_its_rank() {
    let mut shop = Shop::empty();
    flood(&mut shop, "ba", 1);
    assert_eq!(["b", "a"].map(|name| shop.works(name).len()), [1, 1]);
    flood(&mut shop, "ab", 2);
    let [first, second] = <[_; 2]>::try_from(receive(&mut shop, "a", 2)).expect("two steps");
    shop.settles(&first, Verdict::Release(Release::default()));
    shop.settles(&second, output(""));
    assert_eq!(step_of(&receive(&mut shop, "ab", 1)[0]).1, "s1");
}

#[test]
fn new_orders_do_not_starve_behind_later_steps() {
    for (queues, expected) in [("ab", vec![64]), ("aa", vec![32, 65])] {
        let mut shop = Shop::empty();
        flood(&mut shop, queues, 80);
        for delivery in receive(&mut shop, "a", 70) {
            shop.settles(&delivery, output(""));
        }
        let first_steps = (0..70).filter(|_| step_of(&receive(&mut shop, queues, 1)[0]).1 == "s0");
        assert_eq!(first_steps.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn plain_queues_keep_their_order_behind_later_steps() {
    let mut shop = Shop::empty();
    flood(&mut shop, "ab", 1);
    shop.works("a");
    for name in ["y", "x"] {
        shop.creates(name, QueueSettings::default());
        shop.sends_to(name, vec![sold_by("acme"); 200]);
    }
    let queues = Vec::from(["y", "x", "a", "b"].map(queue));
    let mut next =
        || shop.receives(Receive { queues: queues.clone(), max: 1, ..Receive::default() }).remove(0).queue.name;
    let order: String = (0..401).map(|_| next()).collect();
    assert_eq!(order, format!("b{}{}", "y".repeat(200), "x".repeat(200)));
}
