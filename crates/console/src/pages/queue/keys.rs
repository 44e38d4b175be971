//! The keys of a queue: the largest, what holds each, and its limits.

use maud::{Markup, html};
use ticketrail_client::{Error, KeyHoldReason, KeyInfo, KeyRule, QueueInfo};

use crate::act::Verb;
use crate::look::Look;
use crate::text::{count, number, rate, short, when};
use crate::ui::{self, chip};

/// How many keys the page shows.
const KEYS: u32 = 25;

/// The table of keys, if the queue has keys.
pub(super) async fn section(look: &Look, queue: &QueueInfo) -> Result<Markup, Error> {
    let Some(stats) = queue.stats.keys else { return Ok(html! {}) };
    let page = look.client.admin().list_keys(&queue.name).by_depth().page_size(KEYS).await?;
    let head = html! {
        th scope="col" { "Key" }
        th.n scope="col" { "Messages" }
        th.n scope="col" { "Ready" }
        th.n scope="col" { "With workers" }
        th scope="col" { "Oldest ready" }
        th scope="col" { "Held" }
        th scope="col" { "Weight and limits" }
        th scope="col" { "Action" }
    };
    let rows = html! { @for key in &page.keys { (row(look, &queue.name, key)) } };
    Ok(html! {
        section #keys {
            h2 { "Keys" }
            @if page.keys.is_empty() { p.none { "No key has messages or a rule." } } @else {
                (ui::table("Keys", &head, &rows))
                p.sum {
                    (count(stats.keys, "key")) " with messages, " (number(stats.held_keys)) " held, "
                    (number(stats.rules)) " with a rule, " (number(stats.paused_keys)) " paused."
                    @if page.partial { " Only the first 100,000 by name were compared." }
                    @if page.keys.len() == KEYS as usize { " These are the " (KEYS) " largest." }
                }
            }
            (crate::rail::same(look, "queue keys", &[&queue.name]))
        }
    })
}

fn row(look: &Look, queue: &str, info: &KeyInfo) -> Markup {
    let object = [("name", queue), ("key", info.key.as_str())];
    let messages = look.url("/queue", object.into_iter().chain([("by", "key")]));
    let is_unavailable = info.hold.as_ref().is_some_and(|hold| hold.reason == KeyHoldReason::Unavailable);
    html! {
        tr data-key=(format!("key {:?}", info.key)) {
            th scope="row" { (ui::key(&info.key)) }
            td.n { a href=(format!("{messages}#messages")) { (number(info.depth)) } }
            td.n { (number(info.ready)) }
            td.n { (number(info.leased)) }
            td { @if let Some(at) = info.oldest_ready_at { (short(look.now.duration_since(at).unwrap_or_default())) } }
            td {
                @if let Some(hold) = &info.hold {
                    @if hold.reason == KeyHoldReason::Paused { (chip("warn", "paused")) } @else { (hold.reason.text()) }
                    @if let Some(at) = hold.more_at { "; more " (when(at, look.now)) }
                }
            }
            td {
                (limits(&info.effective))
                @if info.rule.is_some() { " " (chip("", "rule")) }
            }
            td {
                @if info.effective.paused == Some(true) { (Verb::ResumeKey.link(look, "Resume", object)) } @else {
                    @if is_unavailable { (Verb::ResumeKey.link(look, "Resume", object)) " " }
                    (Verb::PauseKey.link(look, "Pause", object))
                }
            }
        }
    }
}

/// What applies to a key, such as `weight 4, 20 leases`.
fn limits(rule: &KeyRule) -> String {
    let set = |limit: Option<u64>| limit.filter(|limit| *limit > 0);
    let all = [
        rule.weight.filter(|weight| *weight > 1).map(|weight| format!("weight {weight}")),
        set(rule.max_leased).map(|leases| count(leases, "lease")),
        rule.rate.filter(|messages| *messages > 0.0).map(|messages| format!("{} per second", rate(messages))),
        set(rule.burst).map(|burst| format!("bursts of {}", number(burst))),
        set(rule.max_depth).map(|messages| count(messages, "message")),
    ];
    let all: Vec<String> = all.into_iter().flatten().collect();
    if all.is_empty() { "no limits".to_owned() } else { all.join(", ") }
}
