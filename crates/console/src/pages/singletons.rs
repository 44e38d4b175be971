//! Singletons and their holders.

use maud::html;
use ticketrail_client::SingletonInfo;

use super::schedules::Asked;
use crate::act::Verb;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::text::{clip, number, short, since};
use crate::ui::{self, Sheet, chip};

/// Whether the holder is more than the last one.
fn is_held(info: &SingletonInfo) -> bool {
    info.lease_remaining.is_some()
}

/// Shows the list.
pub(crate) async fn list(look: Look, asked: Asked) -> Result<Page, Problem> {
    let all = look.client.singletons().await?;
    let sheet = Sheet::new(asked.page(), all.len());
    let head = html! {
        th scope="col" { "Singleton" }
        th scope="col" { "Holder" }
        th.w scope="col" { "Held" }
        th.w scope="col" { "Lease" }
        th.n.w scope="col" { "Epoch" }
        th scope="col" {
            span.quiet { "Actions" }
        }
    };
    let rows = html! {
        @for info in sheet.of(&all) {
            tr data-key=(info.name) {
                th scope="row" { (crate::text::name(&info.name)) }
                td {
                    @if is_held(info) { (clip(&info.holder, 80)) } @else { (chip("", "free")) }
                }
                td.w {
                    @if let Some(at) = info.acquired_at.filter(|_| is_held(info)) { (since(at, look.now)) }
                }
                td.w {
                    @if let Some(left) = info.lease_remaining { "another " (short(left)) }
                }
                td.n.w { (number(info.epoch)) }
                td {
                    @if is_held(info) {
                        (Verb::ReleaseSingleton.link(&look, "Release", [("name", info.name.as_str())]))
                    }
                }
            }
        }
    };
    let live = html! {
        @if all.is_empty() {
            p.none {
                "There are no singletons. "
                code { "rail singleton run nightly -- ./report" }
                " runs a command on one machine at a time."
            }
        } @else { (ui::table("Singletons", &head, &rows)) (sheet.links(&look.url("/singletons", []))) }
    };
    Ok(Page { title: "Singletons".to_owned(), tab: Tab::Singletons, live, ..Page::default() })
}
