//! The workers of a queue.

use maud::{Markup, html};
use ticketrail_client::{QueueInfo, QueueWorkers};

use crate::look::Look;
use crate::text::{ago, clip, count, number, since};
use crate::ui::{self, chip};

/// A notice, if the queue has no worker.
pub(super) fn missing(look: &Look, queue: &QueueInfo) -> Markup {
    let Some(known) = queue.workers.as_ref().filter(|known| known.no_worker) else { return html! {} };
    html! {
        div.notice.(if known.waiting_sagas.is_empty() { "warn" } else { "bad" }) {
            strong { "No worker is receiving" }
            ": " (count(queue.stats.ready, "message")) " ready. "
            @match known.last_seen_at {
                Some(at) => { "The last worker was seen " (ago(at, look.now)) "." }
                None => { "None has asked " (since(known.known_since.max(queue.created_at), look.now)) "." }
            }
            @for definition in &known.waiting_sagas {
                " Sagas of "
                (ui::definition(look, definition))
                " have steps in this queue."
            }
        }
    }
}

/// Who works on the queue.
pub(super) fn section(look: &Look, queue: &QueueInfo) -> Markup {
    html! {
        section #workers {
            h2 { "Workers" }
            @match (&queue.feeds_saga, &queue.workers) {
                (Some(definition), _) => p {
                    "The cluster is its only worker: it feeds the saga "
                    (ui::definition(look, definition))
                    "."
                },
                (None, None) => p.none { "Unknown: the leader did not answer." },
                (None, Some(known)) => {
                    @if known.workers.is_empty() {
                        p.none { "None has asked " (since(known.known_since.max(queue.created_at), look.now)) "." }
                    } @else { (table(look, known)) }
                }
            }
        }
    }
}

fn table(look: &Look, known: &QueueWorkers) -> Markup {
    let head = html! {
        th scope="col" { "Worker" }
        th scope="col" { "Last seen" }
        th.n scope="col" { "Leases" }
    };
    let rows = html! {
        @for worker in &known.workers {
            tr data-key=(format!("worker {}", worker.name)) {
                th scope="row" {
                    @if worker.name.is_empty() { span.none { "no name" } } @else { (clip(&worker.name, 60)) }
                }
                td {
                    @if worker.waiting { (chip("good", "waiting now")) } @else { (ago(worker.last_seen_at, look.now)) }
                    @if let Some(at) = worker.silent_since {
                        " " (chip("warn", "may be hung")) " no progress " (since(at, look.now))
                    }
                }
                td.n { (number(worker.leases)) }
            }
        }
    };
    ui::table("Workers", &head, &rows)
}
