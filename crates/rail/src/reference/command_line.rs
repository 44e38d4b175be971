//! docs/reference/command-line.md: every command with its options, from the same tree that reads the command line.

use std::collections::BTreeMap;

use clap::{Arg, Command};
use ticketrail_pages::{check, wrapped};

use crate::cli::command;

/// The heading of the options that lead to a server. They are the same for all commands that have them.
const CONNECTION: &str = "Connection";
/// The heading of the server's settings, which have a page of their own.
const CONFIGURATION: &str = "Configuration";

/// The page so far.
#[derive(Default)]
struct Page {
    text: String,
    /// Which command had a list of options first. Another command with the same list refers to it.
    lists: BTreeMap<String, String>,
}

impl Page {
    /// Adds a command and its subcommands. `path` is its full name, such as `rail queue create`.
    fn add(&mut self, command: &Command, path: &str, level: usize) {
        let usage: Vec<String> = [path.to_owned()].into_iter().chain(command.get_positionals().map(argument)).collect();
        let usage = usage.join(" ");
        let aliases: Vec<String> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
        let aliases = if aliases.is_empty() { String::new() } else { format!(" Alias: {}.", aliases.join(", ")) };
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let about = wrapped(&format!("{about}.{aliases}"), "");
        self.text += &format!("{} `{usage}`\n\n{about}\n\n", "#".repeat(level));
        self.add_options(command, path);
        for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
            self.add(below, &format!("{path} {}", below.get_name()), level + 1);
        }
    }

    /// Adds the options of a command, under their headings.
    fn add_options(&mut self, command: &Command, path: &str) {
        let mut lists: Vec<(&str, String)> = Vec::new();
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set() && tells_more(arg)) {
            let heading = arg.get_help_heading().unwrap_or_default();
            match lists.iter_mut().find(|(known, _)| *known == heading) {
                Some((_, list)) => *list += &described(arg),
                None => lists.push((heading, described(arg))),
            }
        }
        for (heading, list) in lists {
            match (heading, self.lists.get(&list)) {
                (CONNECTION, _) => {}
                (CONFIGURATION, _) => {
                    self.text += "Each setting of [the configuration](configuration.md) is an option.\n\n"
                }
                ("", _) => self.text += &format!("{list}\n"),
                (heading, Some(first)) => self.text += &format!("{heading}: those of `{first}`.\n\n"),
                (heading, None) => {
                    self.text += &format!("{heading}:\n\n{list}\n");
                    self.lists.insert(list, path.to_owned());
                }
            }
        }
    }
}

/// `QUEUE`, `[BODY]` or `ID…`.
fn argument(arg: &Arg) -> String {
    let more = if arg.get_num_args().is_some_and(|count| count.max_values() > 1) { "…" } else { "" };
    let name = format!("{}{more}", value(arg));
    if arg.is_required_set() { name } else { format!("[{name}]") }
}

/// The name of the value that an argument takes.
fn value(arg: &Arg) -> String {
    let names: Vec<&str> = arg.get_value_names().into_iter().flatten().map(|name| name.as_str()).collect();
    names.join(" ")
}

/// Whether the list says more of an argument than its name does: `QUEUE` is "The queue".
fn tells_more(arg: &Arg) -> bool {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let has_choice = !arg.get_possible_values().is_empty();
    !arg.is_positional() || has_choice || !help.eq_ignore_ascii_case(&format!("the {}", value(arg).replace('_', " ")))
}

/// The line of a list for one argument.
fn described(arg: &Arg) -> String {
    let mut name = match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(long)) => format!("-{short}, --{long}"),
        (None, Some(long)) => format!("--{long}"),
        (Some(short), None) => format!("-{short}"),
        (None, None) => String::new(),
    };
    let takes_value = arg.get_action().takes_values();
    let possible = arg.get_possible_values();
    let possible: Vec<&str> = possible.iter().map(|value| value.get_name()).collect();
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    if arg.is_positional() {
        name = value(arg);
        if !possible.is_empty() {
            help += &format!(": {}", possible.join(", "));
        }
    } else if takes_value {
        let value = if possible.is_empty() { value(arg) } else { possible.join("|") };
        name = format!("{name} {value}");
    }
    if let Some(variable) = arg.get_env() {
        help += &format!(" [env: {}]", variable.display());
    }
    let defaults: Vec<String> = arg.get_default_values().iter().map(|value| value.display().to_string()).collect();
    let default = defaults.join(",");
    if takes_value && !default.is_empty() {
        help += &format!(" [default: {default}]");
    }
    wrapped(&format!("- `{name}`: {help}"), "  ") + "\n"
}

#[test]
fn the_reference_lists_the_commands() {
    let rail = command();
    let connected = rail.find_subcommand("queue").expect("a command that calls a server");
    let mut text = "## Options of all commands\n\n".to_owned();
    text.extend(rail.get_arguments().map(described));
    text += "\nCommands that call a server also take:\n\n";
    text.extend(connected.get_arguments().filter(|arg| arg.get_help_heading() == Some(CONNECTION)).map(described));
    text.push('\n');

    let mut page = Page { text, ..Page::default() };
    for verb in rail.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        page.add(verb, &format!("rail {}", verb.get_name()), 2);
    }
    check("command-line.md", "commands", &page.text);
}
