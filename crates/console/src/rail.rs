//! The `rail` commands that do what a page does. Pages show them, so that people learn them, and can put them into scripts.

use maud::{Markup, html};
use ticketrail_client::command_line;

use crate::look::Look;

/// The option for the reason, until the person has given one.
pub(crate) const WHY: &str = "--reason WHY";

/// A command of `rail` in the namespace of the page, such as `queue pause`.
pub(crate) fn command(look: &Look, verb: &str, arguments: &[&str], options: &str) -> String {
    let verb = format!("{verb}{}", command_line::in_namespace(&look.namespace));
    command_line::command(&verb, arguments, options)
}

/// A command on a page. With a form above it, the script puts what is typed there in the place of `options`.
pub(crate) fn shown(command: &str, options: &str) -> Markup {
    html! {
        div.command {
            span { "Equivalent command" }
            code data-options=[(!options.is_empty()).then_some(options)] { (command) }
        }
    }
}

/// A command that shows what the page shows.
pub(crate) fn same(look: &Look, verb: &str, arguments: &[&str]) -> Markup {
    shown(&command(look, verb, arguments, ""), "")
}
