//! Changes that reach many keys.

use ticketrail_core::command::{KeyRuleChange, UseFormat};
use ticketrail_core::limits::{KEY_RULE_BATCH, KEYS_REVIEWED};

use super::*;

fn max_leased(most: u64) -> QueueSettings {
    QueueSettings { key_max_leased: Some(most), ..by_seller() }
}

fn rules(keys: impl IntoIterator<Item = usize>, rule: KeyRule) -> Command {
    let mut more: Vec<_> = keys.into_iter().map(|key| KeyRuleChange { key: key.to_string(), rule }).collect();
    let key = more.remove(0).key;
    Command::PutKeyRule(PutKeyRule { queue: Some(queue("labels")), key, rule, more, ..PutKeyRule::default() })
}

#[test]
fn a_higher_limit_reaches_all_held_keys_page_by_page() {
    let (mut labels, keys) = (Labels::new(max_leased(1)), KEYS_REVIEWED * 3 + 1);
    labels.does(Command::UseFormat(UseFormat::newest()));
    labels.sends((0..keys * 2).map(|number| sold_by(number / 2)));
    assert_eq!((labels.leases_all(usize::MAX).len(), labels.offered()), (keys, 0));

    // The second update comes when the review of the first has passed a page.
    labels.does(update("labels", max_leased(1)));
    labels.does(update("labels", max_leased(2)));
    for page in 1..=4 {
        labels.is_whole();
        labels.waits(1);
        assert_eq!(labels.offered() as usize, keys.min(page * KEYS_REVIEWED));
        assert!(labels.is_woken());
    }
}

#[test]
fn a_batch_of_rules_is_all_or_nothing_and_leaves_room_for_pauses() {
    let (mut labels, heavy) = (Labels::new(by_seller()), KeyRule { weight: Some(2), ..KeyRule::default() });
    let count = |labels: &Labels| labels.info("labels").stats.keys.expect("keys").rules;
    assert!(labels.tries(rules(0..=KEY_RULE_BATCH, heavy)).is_err());
    for first in (0..9_999).step_by(KEY_RULE_BATCH) {
        labels.does(rules(first..9_999.min(first + KEY_RULE_BATCH), heavy));
    }
    assert!(labels.tries(rules([9_999, 10_000], heavy)).is_err());
    assert_eq!(count(&labels), 9_999);
    labels.does(rules([20_000], paused(true)));
    labels.does(rules([9_999], heavy));
    labels.does(rules([20_001], paused(true)));
    assert!(labels.tries(rules([10_000], heavy)).is_err());
    assert_eq!(count(&labels), 10_002);
}

#[test]
fn a_batch_fits_into_an_entry_when_its_keys_have_every_priority() {
    let mut labels = Labels::new(by_seller());
    for priority in 0..10 {
        labels.sends((0..KEY_RULE_BATCH).map(|key| Enqueue { priority: Some(priority), ..sold_by(key) }));
    }
    for (is_paused, offered) in [(true, 0), (false, KEY_RULE_BATCH * 10)] {
        labels.does(rules(0..KEY_RULE_BATCH, paused(is_paused)));
        assert_eq!(labels.offered() as usize, offered);
    }
}

#[test]
fn only_a_key_with_a_small_burst_asks_for_a_punctual_tick() {
    for (burst, is_punctual) in [(1, true), (100, false)] {
        let mut labels =
            Labels::new(QueueSettings { key_rate_milli: Some(100_000), key_burst: Some(burst), ..by_seller() });
        labels.sends((0..=burst).map(|_| sold_by("acme")));
        labels.receives(1_000, false);
        assert_eq!(labels.effects.contains(&Effect::Punctual(MORNING + 10)), is_punctual);
    }
}
