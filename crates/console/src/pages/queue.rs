//! One queue: what it has, why it delivers nothing, its workers, its messages, its settings.

mod keys;
mod settings;
mod workers;

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::{DeliveryLimit, LimitKind, MessageInfo, MessageState, PeekPage, QueueInfo, Reason};

use crate::act::Verb;
use crate::body;
use crate::chart;
use crate::choice;
use crate::history::Span;
use crate::link;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::text::{ago, clip, count, number, short, size, stamp, when, why};
use crate::ui::{self, chip, facts};

/// How many messages a page shows. Their bodies come along, with at most 3.5 MiB.
pub(super) const MESSAGES: u32 = 25;

/// Which queue, and which of its messages.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    name: String,
    /// The state of the messages; empty: ready.
    state: String,
    /// Only messages of this group.
    group: String,
    /// Only messages of this type.
    kind: String,
    /// Only messages with this tag, as `key=value`.
    tag: String,
    /// `key`: only messages with the key below. The empty key is a key too, so its absence cannot say that.
    by: String,
    key: String,
    /// Where the page starts.
    after: String,
    /// `day`: the charts show 24 hours.
    span: String,
}

/// Shows the page.
pub(crate) async fn show(look: Look, asked: Asked) -> Result<Page, Problem> {
    let info = &look.client.admin().queue_with_workers(&asked.name).await?;
    let span = if asked.span == "day" { Span::Day } else { Span::TenMinutes };
    let keys = keys::section(&look, info).await?;
    let live = html! {
        (workers::missing(&look, info))
        (live(&look, info, span))
        (keys)
        (workers::section(&look, info))
    };
    let rest = if look.is_refresh {
        html! {}
    } else {
        let state =
            MessageState::ALL.into_iter().find(|state| state.as_str() == asked.state).unwrap_or(MessageState::Ready);
        let mut call = look.client.queue(&asked.name).peek().state(state).page_size(MESSAGES).after(&asked.after);
        if !asked.group.is_empty() {
            call = call.group(&asked.group);
        }
        if !asked.kind.is_empty() {
            call = call.message_type(&asked.kind);
        }
        if let Some((name, value)) = asked.tag.split_once('=') {
            call = call.tag(name, value);
        }
        if asked.by == "key" {
            call = call.key(&asked.key);
        }
        let page = match call.await {
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => Err(error),
            page => Ok(page?),
        };
        html! {
            @match &page {
                Ok(page) => (messages(&look, info, state, &asked, page)),
                Err(denied) => p.none { "The messages cannot be shown: " (denied) },
            }
            (settings::section(&look, info))
        }
    };
    Ok(Page { title: info.name.clone(), tab: Tab::Queues, head: actions(&look, info), live, rest, ..Page::default() })
}

fn actions(look: &Look, info: &QueueInfo) -> Markup {
    let name = [("name", info.name.as_str())];
    html! {
        div.buttons.actions {
            @if info.pause.is_some() { (Verb::ResumeQueue.link(look, "Resume", name)) } @else {
                (Verb::PauseQueue.link(look, "Pause", name))
            }
            @if info.closed { (Verb::ReopenQueue.link(look, "Reopen", name)) } @else {
                (Verb::CloseQueue.link(look, "Close", name))
            }
            (Verb::PurgeQueue.link(look, "Delete all messages", name))
        }
    }
}

fn live(look: &Look, info: &QueueInfo, span: Span) -> Markup {
    let stats = &info.stats;
    let goal = info.settings.age_slo.unwrap_or_default();
    let is_late = !goal.is_zero() && stats.oldest_ready_age > Some(goal);
    let dead = info
        .settings
        .dead_letter_queue
        .clone()
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| format!("{}.dlq", info.name));
    html! {
        (stopped(look, info))
        dl.figures {
            (ui::figure("Ready", &number(stats.ready), ""))
            (ui::figure("With workers", &number(stats.leased), ""))
            (ui::figure("Delayed", &number(stats.delayed), ""))
            (ui::figure("Blocked by their group", &number(stats.blocked), ""))
            (ui::figure(
                "Oldest ready",
                &stats.oldest_ready_age.map_or_else(|| "–".to_owned(), short),
                if is_late { "bad" } else { "" }
            ))
            @if info.dead_letters > 0 {
                div.figure.bad {
                    dt { "Dead letters" }
                    dd {
                        a href=(look.url("/dead-letters", [("queue", dead.as_str())])) { (number(info.dead_letters)) }
                    }
                }
            }
        }
        nav.choices aria-label="The time that the charts show" {
            @for (one, value, text) in [(Span::TenMinutes, "", "10 minutes"), (Span::Day, "day", "24 hours")] {
                a href=(link::with(&look.queue(&info.name), "span", value)) aria-current=[(one == span).then_some("true")] { (text) }
            }
        }
        (chart::charts(&look.samples(info.id, span), span, look.history_began()))
        (facts([
            ("Since it was created", Some(html! {
                (number(stats.enqueued)) " enqueued, " (number(stats.acked)) " acked, "
                (number(stats.failed)) " failed, "
                (number(stats.redelivered)) " delivered again, " (number(stats.leases_expired)) " leases expired"
            })),
            ("Duplicates skipped", (stats.duplicates > 0).then(|| html! { (number(stats.duplicates)) })),
            (
                "Groups blocked by a dead letter",
                (stats.groups_blocked > 0).then(|| html! { (number(stats.groups_blocked)) })
            ),
            (
                "Longest wait of a group for a retry",
                stats.oldest_delayed_head_age.map(|age| html! { span.late[!goal.is_zero() && age > goal] { (short(age)) } })
            ),
            ("Size", Some(html! { (size(stats.bytes)) })),
            (
                "Workers finish",
                stats.rate.map(|rate| html! { (crate::text::rate(rate)) " per second while there is work" })
            ),
        ]))
    }
}

/// Why nothing comes in or goes out.
fn stopped(look: &Look, info: &QueueInfo) -> Markup {
    html! {
        @if let Some(pause) = &info.pause {
            div.notice.warn {
                strong { "Paused" }
                @if !pause.author.is_empty() { " by " (clip(&pause.author, 60)) }
                ": "
                (why("", &pause.reason))
                @if let Some(at) = pause.until { " It resumes " (when(at, look.now)) "." }
            }
        }
        @if info.closed {
            div.notice.warn {
                strong { "Closed" }
                ": producers are refused."
            }
        }
        @if info.stats.groups_blocked > 0 {
            div.notice.bad {
                strong { "Blocked" }
                ": " (count(info.stats.groups_blocked, "group")) " cannot go on until a dead letter is resolved."
            }
        }
        @if info.stats.is_held_by_keys() {
            div.notice.warn {
                strong { "Held back" }
                ": all ready messages are held by " a href="#keys" { "their keys" } "."
            }
        }
        @for limit in info.limits.iter().filter(|limit| limit.free == 0) {
            div.notice.warn { (held(look, limit)) }
        }
    }
}

fn held(look: &Look, limit: &DeliveryLimit) -> Markup {
    let dependency = html! {
        @if limit.dependency.is_empty() { "this queue" } @else {
            a href=(look.url("/dependency", [("name", limit.dependency.as_str())])) { (limit.dependency) }
        }
    };
    html! {
        @match limit.kind {
            LimitKind::Breaker => {
                strong { "Held back" }
                ": the circuit breaker of "
                (dependency)
                " is not closed"
            }
            LimitKind::Leases => {
                strong { "At its limit" }
                ": workers have as many messages as "
                (dependency)
                " allows"
            }
            LimitKind::Rate => {
                strong { "At its limit" }
                ": "
                (dependency)
                " allows no more messages this second"
            }
            LimitKind::Other => {
                strong { "Held back" }
                " by "
                (dependency)
            }
        }
        @if let Some(at) = limit.more_at { ". More " (when(at, look.now)) }
        "."
    }
}

fn messages(look: &Look, info: &QueueInfo, state: MessageState, asked: &Asked, page: &PeekPage) -> Markup {
    let stats = &info.stats;
    let held = |state| match state {
        MessageState::Ready => stats.ready,
        MessageState::Delayed => stats.delayed,
        MessageState::Blocked => stats.blocked,
        MessageState::Leased => stats.leased,
    };
    let Asked { group, kind, tag, by, key, .. } = asked;
    let chosen =
        [("name", info.name.as_str()), ("group", group), ("kind", kind), ("tag", tag), ("by", by), ("key", key)];
    let url = |state: MessageState| look.url("/queue", chosen.into_iter().chain([("state", state.as_str())]));
    let is_filtered = !(group.is_empty() && kind.is_empty() && tag.is_empty()) || by == "key";
    html! {
        section #messages {
            h2 { "Messages" }
            nav.choices aria-label="The state of the messages" {
                @for one in MessageState::ALL {
                    a href=(format!("{}#messages", url(one))) aria-current=[(one == state).then_some("true")] {
                        (one.as_str())
                        " "
                        span.count { (number(held(one))) }
                    }
                }
            }
            details.only open[is_filtered] {
                summary { "Filter" }
                form.filter action=(look.path("/queue#messages")) {
                    (look.hidden_namespace())
                    input type="hidden" name="name" value=(info.name);
                    input type="hidden" name="state" value=(state.as_str());
                    @if by == "key" {
                        input type="hidden" name="by" value="key";
                        label { "Key" input name="key" value=(key) placeholder="(no value)"; }
                    }
                    label { "Group" input name="group" value=(group) maxlength="256"; }
                    label { "Type" input name="kind" value=(kind) maxlength="256" placeholder="order.placed"; }
                    label { "Tag" input name="tag" value=(tag) pattern=".+=.*" placeholder="key=value"; }
                    button { "Show" }
                    @if is_filtered { a.button href=(format!("{}#messages", look.queue(&info.name))) { "All" } }
                }
            }
            @if page.messages.is_empty() {
                p.none {
                    "No message is "
                    (state.as_str())
                    @if page.next.is_some() { " on this page" }
                    "."
                }
            } @else {
                (list(look, &info.name, state, &page.messages))
                p.sum { "As of " (stamp(look.now)) ". Viewing a message does not remove it from the queue." }
            }
            @if let Some(next) = &page.next {
                nav.pages {
                    a.button rel="next" href=(format!("{}#messages", link::with(&url(state), "after", next))) { "Next" }
                }
            }
        }
    }
}

/// A table of messages in one state. Dead letters can be chosen.
pub(super) fn list(look: &Look, queue: &str, state: MessageState, messages: &[MessageInfo]) -> Markup {
    let has_dead = messages.iter().any(|info| info.message.dead_letter.is_some());
    let head = html! {
        @if has_dead { (choice::head()) }
        th scope="col" { "Message" }
        th.w scope="col" { "Body" }
        th scope="col" {
            @match state {
                MessageState::Leased => "Worker",
                MessageState::Delayed => "Ready",
                MessageState::Ready | MessageState::Blocked => "Enqueued",
            }
        }
        th.n scope="col" { "Failures" }
    };
    let rows = html! {
        @for info in messages {
            tr {
                @if info.message.dead_letter.is_some() { (choice::cell(&info.message.id, &info.message.id)) } @else if has_dead { td {} }
                th scope="row" {
                    a.id href=(look.message(&info.message.id)) { (info.message.id) }
                    @if !info.message.message_type.is_empty() {
                        " "
                        span.text { (clip(&info.message.message_type, 40)) }
                    }
                    @if info.message.priority != 4 { " " (chip("", &format!("priority {}", info.message.priority))) }
                    @if !info.message.group.is_empty() {
                        " "
                        span.group title="Group" { (clip(&info.message.group, 40)) }
                    }
                }
                td.w {
                    code.line { (body::preview(&info.message.body)) }
                }
                td {
                    @match (&info.lease, info.available_at) {
                        (Some(lease), _) => {
                            (clip(&lease.worker, 40))
                            " "
                            span.text { "for another " (short(lease.remaining)) }
                        }
                        (None, Some(at)) => (when(at, look.now)),
                        (None, None) => (ago(info.message.enqueued_at, look.now)),
                    }
                }
                td.n {
                    (info.failures)
                    @if let Some(dead) = &info.message.dead_letter {
                        " "
                        code { (clip(&dead.code, 30)) }
                    }
                }
            }
        }
    };
    let table = ui::table("Messages", &head, &rows);
    if has_dead { super::dead_letters::chosen::form(look, queue, &table) } else { table }
}
