//! The keys of a queue: their rules, and what is shown of them.

use ticketrail_core::command::{KeyRule, KeyRuleChange, PutKeyRule};
use ticketrail_core::query::{KeyHold, KeyHoldReason, KeyInfo, KeyLimits, KeyPage, KeySelection, KeyStats};
use ticketrail_core::{Command, limits};
use ticketrail_proto::v1;

use super::field::{self, timestamp_of_ms};
use super::settings::kinds::{Count, Kind as _, RateLimit};
use crate::status::FieldError;

/// A key, or a longer value that stands for its hash. No message has a longer one than its headers can hold.
pub(crate) fn key(key: String) -> Result<String, FieldError> {
    field::text("key", key, limits::HEADERS_BYTES)
}

/// The change of one or more rules.
pub(crate) fn put_rule(request: v1::PutKeyRuleRequest) -> Result<Command, FieldError> {
    let v1::PutKeyRuleRequest { request_id: _, namespace, queue, key, rule, replace, pause_for, more } = request;
    let queue = Some(field::queue(namespace, queue)?);
    field::at_most("more", "keys", more.len(), limits::KEY_RULE_BATCH - 1)?;
    let KeyRuleChange { key, rule } = rule_change(v1::KeyRuleChange { key, rule }, replace)?;
    let more = more.into_iter().enumerate().map(|(index, change)| {
        rule_change(change, replace)
            .map_err(|wrong| FieldError { field: format!("more[{index}].{}", wrong.field), ..wrong })
    });
    let pause_for_ms =
        pause_for.map_or(Ok(0), |time| field::duration_ms("pause_for", &time, 1, limits::DELAY_MAX_MS))?;
    let put = PutKeyRule { queue, key, rule, replace, pause_for_ms, more: more.collect::<Result<_, _>>()? };
    if pause_for_ms != 0 && !put.changes().any(|(_, rule)| rule.paused()) {
        return Err(FieldError::new("pause_for", "expected it only with paused: true, but no key is paused"));
    }
    Ok(Command::PutKeyRule(put))
}

fn rule_change(v1::KeyRuleChange { key, rule }: v1::KeyRuleChange, replace: bool) -> Result<KeyRuleChange, FieldError> {
    let v1::KeyRule { weight, max_leased, rate, burst, max_depth, paused } = rule.unwrap_or_default();
    if let Some(weight) = weight.filter(|weight| !(1..=limits::KEY_WEIGHT_MAX).contains(weight)) {
        let reason = format!("expected 1 to {}, but got {weight}; to stop a key, pause it", limits::KEY_WEIGHT_MAX);
        return Err(FieldError::new("rule.weight", reason));
    }
    let rule = KeyRule {
        weight,
        max_leased: Count(limits::LEASED_MAX, "leases").read("rule.max_leased", max_leased)?,
        rate_milli: RateLimit.read("rule.rate", rate)?,
        burst: Count(limits::BURST_MAX, "messages").read("rule.burst", burst)?,
        max_depth,
        paused,
    };
    if rule.is_empty() && !replace {
        return Err(FieldError::new("rule", "expected at least one field to change, but got none"));
    }
    Ok(KeyRuleChange { key: self::key(key)?, rule })
}

/// Which keys a request asks for, and the name of that list for its page tokens.
pub(crate) fn selection(request: &v1::ListKeysRequest) -> Result<(KeySelection, &'static str), FieldError> {
    let v1::ListKeysRequest { key, rules_only, by_depth, page_token, .. } = request;
    let list = if *rules_only { "rules of keys" } else { "keys" };
    let which = match (key, rules_only, by_depth) {
        (None, _, false) => KeySelection::ByName { from: field::cursor(list, page_token)?, rules_only: *rules_only },
        _ if !page_token.is_empty() => {
            return Err(FieldError::new(
                "page_token",
                "expected none with key or by_depth, which have a single page, but got a token",
            ));
        }
        (None, false, true) => KeySelection::ByDepth,
        (Some(key), false, false) => KeySelection::One(self::key(key.clone())?),
        _ => {
            let field = if *by_depth { "by_depth" } else { "rules_only" };
            return Err(FieldError::new(
                field,
                "expected at most one of key, rules_only and by_depth, but got several",
            ));
        }
    };
    Ok((which, list))
}

/// A page of the list with this name.
pub(crate) fn page(
    KeyPage { keys, next, is_partial }: KeyPage,
    list: &str,
    origin: v1::Origin,
) -> v1::ListKeysResponse {
    v1::ListKeysResponse {
        keys: keys.into_iter().map(info).collect(),
        next_page_token: field::page_token(list, &next),
        origin: Some(origin),
        partial: is_partial,
    }
}

fn info(info: KeyInfo) -> v1::KeyInfo {
    let KeyInfo { key, depth, ready, leased, oldest_ready_at, hold, rule, limits } = info;
    let KeyLimits { weight, max_leased, rate_milli, burst, max_depth, paused } = limits;
    let effective = KeyRule {
        weight: Some(weight),
        max_leased: Some(max_leased),
        rate_milli: Some(rate_milli),
        burst: Some(burst),
        max_depth: Some(max_depth),
        paused: Some(paused),
    };
    v1::KeyInfo {
        key,
        depth,
        ready,
        leased,
        oldest_ready_at: oldest_ready_at.map(|at| timestamp_of_ms(at.0)),
        hold: hold.map(self::hold),
        rule: rule.map(rule_to_wire),
        effective: Some(rule_to_wire(effective)),
    }
}

fn rule_to_wire(KeyRule { weight, max_leased, rate_milli, burst, max_depth, paused }: KeyRule) -> v1::KeyRule {
    v1::KeyRule { weight, max_leased, rate: RateLimit.write(rate_milli), burst, max_depth, paused }
}

/// What holds a key.
pub(crate) fn hold(KeyHold { key, reason, more_at }: KeyHold) -> v1::KeyHold {
    let reason = match reason {
        KeyHoldReason::Paused => v1::KeyHoldReason::Paused,
        KeyHoldReason::Unavailable => v1::KeyHoldReason::Unavailable,
        KeyHoldReason::MaxLeased => v1::KeyHoldReason::MaxLeased,
        KeyHoldReason::Rate => v1::KeyHoldReason::Rate,
    };
    v1::KeyHold { key, reason: reason.into(), more_at: more_at.map(|at| timestamp_of_ms(at.0)) }
}

/// The sums over the keys of a queue.
pub(crate) fn stats(KeyStats { keys, held_keys, held_messages, rules, paused_keys }: KeyStats) -> v1::KeyStats {
    v1::KeyStats { keys, held_keys, held_messages, rules, paused_keys }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_rule_is_refused_by_field() {
        let none = v1::KeyRule::default;
        for (rule, field) in [
            (none(), "rule"),
            (v1::KeyRule { weight: Some(0), ..none() }, "rule.weight"),
            (v1::KeyRule { weight: Some(1_001), ..none() }, "rule.weight"),
            (v1::KeyRule { max_leased: Some(1_000_001), ..none() }, "rule.max_leased"),
            (v1::KeyRule { rate: Some(0.000_1), ..none() }, "rule.rate"),
            (v1::KeyRule { rate: Some(f64::NAN), ..none() }, "rule.rate"),
            (v1::KeyRule { burst: Some(1_000_001), ..none() }, "rule.burst"),
        ] {
            let request = v1::PutKeyRuleRequest { queue: "labels".into(), rule: Some(rule), ..Default::default() };
            assert_eq!(put_rule(request).unwrap_err().field, field);
        }
    }

    #[test]
    fn a_bad_batch_or_time_is_refused_by_field() {
        let pause = |paused| Some(v1::KeyRule { paused: Some(paused), ..Default::default() });
        let change = |rule| v1::KeyRuleChange { key: "acme".into(), rule };
        for (rule, pause_for, more, field) in [
            (pause(true), Some(0), vec![], "pause_for"),
            (pause(false), Some(1), vec![], "pause_for"),
            (pause(true), None, vec![change(pause(true)); 500], "more"),
            (pause(true), None, vec![change(pause(true)), change(None)], "more[1].rule"),
        ] {
            let pause_for = pause_for.map(field::duration_of_ms);
            let request = v1::PutKeyRuleRequest { queue: "labels".into(), rule, pause_for, more, ..Default::default() };
            assert_eq!(put_rule(request).unwrap_err().field, field);
        }
    }

    #[test]
    fn a_list_is_of_one_kind() {
        let none = v1::ListKeysRequest::default;
        let of_keys = field::page_token("keys", b"acme");
        for (request, field) in [
            (v1::ListKeysRequest { rules_only: true, by_depth: true, ..none() }, "by_depth"),
            (v1::ListKeysRequest { rules_only: true, key: Some(String::new()), ..none() }, "rules_only"),
            (v1::ListKeysRequest { by_depth: true, page_token: of_keys.clone(), ..none() }, "page_token"),
            (v1::ListKeysRequest { rules_only: true, page_token: of_keys, ..none() }, "page_token"),
        ] {
            assert_eq!(selection(&request).unwrap_err().field, field);
        }
    }
}
