//! The settings of a queue, one row each.

use std::time::Duration;

use maud::{Markup, html};
use ticketrail_client::{QueueInfo, ShedRule};

use crate::look::Look;
use crate::text::{clip, count, number, rate, short, size, stamp};
use crate::ui::{facts, some};

pub(super) fn section(look: &Look, info: &QueueInfo) -> Markup {
    let it = &info.settings;
    let queue = |name: &str| html! { a href=(look.queue(name)) { (name) } };
    let backoff = |(base, cap)| html! { "from " (short(base)) " to " (short(cap)) };
    let rows = [
        ("Owner", it.owner.as_deref().and_then(some)),
        ("Runbook", given(it.runbook_url.as_deref()).map(runbook)),
        ("SLO for the oldest message", time(it.age_slo, "none")),
        ("Max messages", limit(it.max_depth, number)),
        ("Max bytes", limit(it.max_bytes, size)),
        ("Longest wait for a worker", time(it.max_wait, "no limit")),
        ("Expected rate", per_second(it.expected_rate)),
        ("Refused first when it fills up", it.shed.as_deref().and_then(shed)),
        ("Lease", time(it.lease, "none")),
        ("Attempts", it.max_attempts.map(|most| attempts(most, it.failure_window))),
        ("Backoff", it.backoff_base.zip(it.backoff_cap).map(backoff)),
        ("When attempts are exhausted", it.on_exhausted.map(|choice| words(choice.as_str()))),
        ("Dead-letter queue", given(it.dead_letter_queue.as_deref()).map(queue)),
        ("When a message of a group fails", it.on_group_failure.map(|choice| words(choice.as_str()))),
        ("Time to live", time(it.ttl, "forever")),
        ("Expired messages", it.on_expired.map(|choice| words(choice.as_str()))),
        ("Dedup ids are remembered", time(it.dedup_window, "not at all")),
        ("Outcomes are kept", time(it.outcome_retention, "not at all")),
        ("Dependencies", it.dependencies.as_deref().and_then(|names| dependencies(look, names))),
        ("Max leases", limit(it.max_leased, number)),
        ("Rate limit", per_second(it.dispatch_rate)),
        ("Burst", burst(it.dispatch_burst)),
        ("Max hold", time(it.max_hold, "no limit")),
        ("Key by", it.key_by.as_deref().and_then(some)),
        ("Max leases of a key", limit(it.key_max_leased, number)),
        ("Rate limit of a key", per_second(it.key_rate)),
        ("Burst of a key", burst(it.key_burst)),
        ("Max messages of a key", limit(it.key_max_depth, number)),
        ("Created", Some(html! { (stamp(info.created_at)) })),
    ];
    html! {
        section.settings {
            h2 { "Settings" }
            (facts(rows))
            (crate::rail::same(look, "queue show", &[&info.name]))
            p.text { code { "rail queue update" } " changes them." }
        }
    }
}

fn given(text: Option<&str>) -> Option<&str> {
    text.filter(|text| !text.is_empty())
}

fn time(time: Option<Duration>, zero: &str) -> Option<Markup> {
    time.map(|time| html! { @if time.is_zero() { (zero) } @else { (short(time)) } })
}

fn limit(limit: Option<u64>, text: fn(u64) -> String) -> Option<Markup> {
    limit.map(|limit| html! { @if limit == 0 { "no limit" } @else { (text(limit)) } })
}

fn per_second(messages: Option<f64>) -> Option<Markup> {
    messages.filter(|messages| *messages > 0.0).map(|messages| html! { (rate(messages)) " per second" })
}

fn burst(burst: Option<u64>) -> Option<Markup> {
    burst.filter(|burst| *burst > 0).map(|burst| html! { (count(burst, "message")) })
}

fn words(choice: &str) -> Markup {
    html! { (choice.replace('_', " ")) }
}

fn attempts(most: u32, window: Option<Duration>) -> Markup {
    let window = window.filter(|window| !window.is_zero());
    html! { @if most == 0 { "no limit" } @else { (most) @if let Some(window) = window { " within " (short(window)) } } }
}

/// Anybody who may change a queue sets this text, so it becomes a link only if it is the address of a page.
fn runbook(url: &str) -> Markup {
    html! {
        @if url.starts_with("https://") || url.starts_with("http://") {
            a href=(url) rel="noreferrer noopener" { (clip(url, 80)) }
        } @else { (url) }
    }
}

fn shed(rules: &[ShedRule]) -> Option<Markup> {
    let all = html! {
        @for rule in rules { div { "above " (rule.above_percent) " %: priorities below " (rule.below_priority) } }
    };
    (!rules.is_empty()).then_some(all)
}

fn dependencies(look: &Look, names: &[String]) -> Option<Markup> {
    let all = html! {
        @for name in names { a href=(look.url("/dependency", [("name", name.as_str())])) { (name) } " " }
    };
    (!names.is_empty()).then_some(all)
}
