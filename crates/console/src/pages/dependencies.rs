//! Dependencies: a list, and one with its breaker.

use maud::{Markup, html};
use ticketrail_client::{Breaker, BreakerState};

use super::schedules::{Asked, Named};
use crate::act::Verb;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{clip, count, number, rate, short, since, stamp, when, why};
use crate::ui::{self, Sheet, chip, facts};

fn state(breaker: &Breaker) -> Markup {
    match breaker.state {
        BreakerState::Closed => chip("good", "available"),
        BreakerState::Open if breaker.by_hand => chip("bad", "out of service"),
        BreakerState::Open => chip("bad", "down"),
        BreakerState::HalfOpen => chip("warn", "probing"),
        BreakerState::Other => chip("", "unknown"),
    }
}

/// Shows the list.
pub(crate) async fn list(look: Look, asked: Asked) -> Result<Page, Problem> {
    let all = look.client.dependencies().await?;
    let sheet = Sheet::new(asked.page(), all.len());
    let head = html! {
        th scope="col" { "Dependency" }
        th scope="col" { "State" }
        th.w scope="col" { "Reason" }
        th.n scope="col" { "Leases" }
        th.n.w scope="col" { "Queues" }
    };
    let rows = html! {
        @for info in sheet.of(&all) {
            tr data-key=(info.name) {
                th scope="row" {
                    a href=(look.url("/dependency", [("name", info.name.as_str())])) { (crate::text::name(&info.name)) }
                }
                td {
                    (state(&info.breaker))
                    @if let (Some(at), true) = (info.breaker.since, info.breaker.state != BreakerState::Closed) {
                        " "
                        (since(at, look.now))
                    }
                }
                td.w {
                    @if info.breaker.state != BreakerState::Closed { (reason(&info.breaker)) }
                }
                td.n {
                    (number(info.leased))
                    @if let Some(most) = info.settings.max_leased.filter(|most| *most > 0) { " of " (number(most)) }
                }
                td.n.w { (number(info.queues)) }
            }
        }
    };
    let live = html! {
        @if all.is_empty() {
            p.none {
                "There are no dependencies. "
                code { "rail dependency put payment-gateway --max-leased 50" }
                " creates one: queues that use it pause while it is down, without using up attempts."
            }
        } @else { (ui::table("Dependencies", &head, &rows)) (sheet.links(&look.url("/dependencies", []))) }
    };
    Ok(Page { title: "Dependencies".to_owned(), tab: Tab::Dependencies, live, ..Page::default() })
}

fn reason(breaker: &Breaker) -> Markup {
    if breaker.by_hand { why("", &breaker.reason) } else { why(&breaker.code, &breaker.text) }
}

/// Shows one dependency.
pub(crate) async fn one(look: Look, named: Named) -> Result<Page, Problem> {
    let name = named.name();
    let info = look.client.dependency(name).get().await?;
    let (breaker, settings, object) = (&info.breaker, &info.settings, [("name", name)]);
    let head = html! {
        div.buttons.actions {
            @if breaker.state != BreakerState::Closed { (Verb::CloseBreaker.link(&look, "Close the circuit breaker", object)) }
            @if breaker.state != BreakerState::Open || !breaker.by_hand {
                (Verb::OpenBreaker.link(&look, "Take it out of service", object))
            }
        }
    };
    let limit = |most: Option<u64>| {
        most.filter(|most| *most > 0).map(|most| {
            html! {
                (number(most))
            }
        })
    };
    let live = html! {
        (facts([
            ("State", Some(html! { (state(breaker)) " " @if let Some(at) = breaker.since { (since(at, look.now)) } })),
            ("Reason", (breaker.state != BreakerState::Closed).then(|| reason(breaker))),
            ("Changed by", breaker.by_hand.then(|| html! { (clip(&breaker.author, 60)) })),
            ("Next probe", breaker.next_probe_at.map(|at| when(at, look.now))),
            ("Times opened", Some(html! { (count(breaker.opened, "time")) })),
            ("Leases now", Some(html! { (number(info.leased)) })),
            ("Max leases", limit(settings.max_leased)),
            (
                "Rate limit",
                settings.rate.filter(|rate| *rate > 0.0).map(|most| html! { (rate(most)) " per second" })
            ),
            ("Burst", limit(settings.burst)),
            ("Opens after", settings.breaker_signals.map(|signals| html! {
                @if signals == 0 { "never automatically" } @else {
                    (count(signals.into(), "signal")) " within "
                    (settings.breaker_window.map(short).unwrap_or_default())
                }
            })),
            ("Created", Some(html! { (stamp(info.created_at)) })),
        ]))
        section {
            h2 { "Queues that use it" }
            @if info.queue_names.is_empty() {
                p.none { "No queue uses it." }
            }
            ul.names {
                @for queue in &info.queue_names {
                    li {
                        a href=(look.queue(queue)) { (queue) }
                    }
                }
            }
            @if info.queues > info.queue_names.len() as u64 {
                p.text { "and " (number(info.queues - info.queue_names.len() as u64)) " more" }
            }
        }
    };
    let rest = rail::same(&look, "dependency show", &[name]);
    Ok(Page { title: name.to_owned(), tab: Tab::Dependencies, head, live, rest, ..Page::default() })
}
