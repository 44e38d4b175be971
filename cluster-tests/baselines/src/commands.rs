//! The commands and their arguments, from the help texts of the program.
//!
//! ```text
//! rail queue pause = command --reason <1>                   what the command cannot do without
//! rail queue pause <1> = value                              its first positional argument
//! rail queue list = alias
//! rail queue ls --namespace = $TICKETRAIL_NAMESPACE -n value
//! rail queue ls --output = -o =json =jsonl =table value
//! rail queue ls --stale-ok = switch
//! ```
//!
//! What is not in the help any more may be hidden, so the program is asked whether it still takes it.

use std::sync::LazyLock;

use regex::Regex;

use crate::facts::{Breach, Facts, has_word};
use crate::program::{Rail, Ran};
use crate::regex;

static FLAG: LazyLock<Regex> = LazyLock::new(|| regex(r"^(?:(-\w), )?(--[\w-]+)( \[?<)?"));
static NOTE: LazyLock<Regex> = LazyLock::new(|| regex(r"\[(env|possible values|alias|aliases): ([^\]]*)\]"));
static OPTIONAL: LazyLock<Regex> = LazyLock::new(|| regex(r"\[[^\]]*\]"));
/// In a usage line: a flag with its value, or a positional argument, or a choice of arguments.
static NEEDED: LazyLock<Regex> = LazyLock::new(|| regex(r"(--[\w-]+)(?: <[^>]*>)?|<(?:[^<>]|<[^>]*>)*>"));

/// The facts of all commands that the help shows.
pub(crate) fn observe(rail: &Rail) -> anyhow::Result<Facts> {
    let (mut facts, mut paths) = (Facts::default(), vec!["rail".to_owned()]);
    while let Some(path) = paths.pop() {
        let help = ask(rail, &path)?.ok()?;
        paths.extend(read_help(&path, &help, &mut facts));
    }
    Ok(facts)
}

/// The commands that have no subcommands, without `rail`.
pub(crate) fn leaves(facts: &Facts) -> Vec<String> {
    let commands: Vec<&str> = facts.iter().filter(|(_, value)| has_word(value, "command")).map(|fact| fact.0).collect();
    let is_leaf = |path: &&&str| !commands.iter().any(|other| other.starts_with(&format!("{path} ")));
    commands.iter().filter(is_leaf).map(|path| path.trim_start_matches("rail ").to_owned()).collect()
}

/// What the program says to a command line with `-h` at its end. It never carries the command out.
fn ask(rail: &Rail, line: &str) -> anyhow::Result<Ran> {
    // A flag may take the first `-h` as its value.
    Ran::of(rail.command().args(line.split(' ').skip(1)).args(["-h", "-h"]))
}

/// Adds the facts in the help of the command `path`, and returns its subcommands.
fn read_help(path: &str, help: &str, facts: &mut Facts) -> Vec<String> {
    let (mut subcommands, mut position) = (Vec::new(), 0);
    facts.set(path, ["command".to_owned()].into_iter().chain(needed(help)).collect::<Vec<_>>().join(" "));
    for (heading, entry) in entries(help) {
        let (mut words, mut aliases) = (Vec::<String>::new(), Vec::<&str>::new());
        for (_, [kind, list]) in NOTE.captures_iter(&entry).map(|note| note.extract()) {
            match kind {
                // The variables of the server have no `=`. They are held as settings.
                "env" => words.extend(list.split_once('=').map(|(variable, _)| format!("${variable}"))),
                "possible values" => words.extend(list.split(", ").map(|value| format!("={value}"))),
                _ => aliases.extend(list.split(", ")),
            }
        }
        let first = entry.split(' ').next().unwrap_or_default();
        if heading == "Commands:" && first != "help" {
            subcommands.push(format!("{path} {first}"));
            aliases.iter().for_each(|alias| facts.set(format!("{path} {alias}"), "alias"));
        } else if heading == "Arguments:" {
            position += 1;
            words.push("value".to_owned());
            words.extend(first.ends_with("...").then(|| "many".to_owned()));
            facts.add_words(format!("{path} <{position}>"), &words.join(" "));
        } else if let Some(flag) = FLAG.captures(&entry).filter(|flag| &flag[2] != "--help") {
            let kind = if flag.get(3).is_some() { "value" } else { "switch" };
            aliases.iter().for_each(|alias| facts.set(format!("{path} {alias}"), kind));
            words.push(kind.to_owned());
            words.extend(flag.get(1).map(|short| short.as_str().to_owned()));
            facts.add_words(format!("{path} {}", &flag[2]), &words.join(" "));
        }
    }
    subcommands
}

/// The entries of the lists in a help text, each with its heading, and on one line.
fn entries(help: &str) -> Vec<(&str, String)> {
    let (mut entries, mut heading): (Vec<(&str, String)>, &str) = (Vec::new(), "");
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.split_whitespace().collect::<Vec<_>>().join(" ");
        match (line.len() - line.trim_start().len(), entries.last_mut()) {
            (0, _) => heading = line,
            // A flag without a short form is indented by 6.
            (..=6, _) | (_, None) => entries.push((heading, text)),
            (_, Some((_, entry))) => *entry += &format!(" {text}"),
        }
    }
    entries
}

/// The arguments that the usage line demands: flags by their names, others by their positions.
fn needed(help: &str) -> Vec<String> {
    let usage = help.lines().find(|line| line.starts_with("Usage:")).unwrap_or_default();
    let (mut needed, mut position) = (Vec::new(), 0);
    for argument in NEEDED.captures_iter(&OPTIONAL.replace_all(usage, "")) {
        needed.push(argument.get(1).map_or_else(
            || {
                position += 1;
                format!("<{position}>")
            },
            |flag| flag.as_str().to_owned(),
        ));
    }
    needed
}

/// What the program no longer takes, and what it has begun to demand.
pub(crate) fn breaches(old: &Facts, today: &Facts, rail: &Rail) -> anyhow::Result<Vec<Breach>> {
    breaches_of(old, today, &|line| ask(rail, line))
}

fn breaches_of(old: &Facts, today: &Facts, ask: &dyn Fn(&str) -> anyhow::Result<Ran>) -> anyhow::Result<Vec<Breach>> {
    let (mut today, mut breaches) = (today.clone(), Vec::new());
    // A command comes before its arguments.
    for (name, was) in old.iter() {
        let is_command = was == "alias" || has_word(was, "command");
        if is_command && today.get(name).is_none_or(|now| now == "alias" && was != "alias") {
            let hidden = ask(name)?;
            if hidden.is_ok() {
                read_help(name, &hidden.stdout, &mut today);
            }
        }
        let now = today.get(name);
        let holds = match is_command {
            true => now.is_some_and(|now| was == "alias" || now.split(' ').all(|needed| has_word(was, needed))),
            false => {
                let unlisted = was.split(' ').filter(|word| !has_word(now.unwrap_or_default(), word));
                unlisted.map(|word| takes(name, word, ask)).collect::<anyhow::Result<Vec<_>>>()?.iter().all(|yes| *yes)
            }
        };
        if !holds {
            breaches.push(Breach::changed(name, was, now));
        }
    }
    Ok(breaches)
}

/// Whether the program behaves as one `word` in the fact of a flag says.
fn takes(name: &str, word: &str, ask: &dyn Fn(&str) -> anyhow::Result<Ran>) -> anyhow::Result<bool> {
    let Some((path, _)) = name.rsplit_once(" --") else { return Ok(false) };
    Ok(match word {
        "switch" => ask(name)?.is_ok(),
        "value" => ask(name)?.stderr.contains("a value is required"),
        choice if choice.starts_with('=') => ask(&format!("{name}{choice}"))?.is_ok(),
        short if short.starts_with('-') => ask(&format!("{path} {short}"))? == ask(name)?,
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::told;

    const HELP: &str = "\
Pause a queue

Usage: rail pause [OPTIONS] --reason <REASON> <QUEUE> [MORE]...

Arguments:
  <QUEUE>    The queue
  [MORE]...  Others

Options:
      --reason <REASON>  Why
  -y, --yes              Do not ask [alias: --sure]
  -o, --output <FORMAT>  The format [env: FORMAT=] [default: table] [possible
                         values: table, json]
  -h, --help             Print help
";

    fn facts(help: &str) -> Facts {
        let mut facts = Facts::default();
        read_help("rail pause", help, &mut facts);
        facts
    }

    /// The breaches of a program with another help, which also takes the flags in `hidden`, with a value.
    fn breaches_with(from: &str, to: &str, hidden: &[&str]) -> Vec<String> {
        assert!(HELP.contains(from), "{from}");
        let ask = |line: &str| {
            let is_known = hidden.iter().any(|flag| line.ends_with(flag));
            let stderr = if is_known { "a value is required".to_owned() } else { format!("unexpected: {line}") };
            Ok(Ran { code: Some(2), stdout: String::new(), stderr })
        };
        told(&breaches_of(&facts(HELP), &facts(&HELP.replace(from, to)), &ask).expect("answers"))
    }

    #[test]
    fn a_help_is_read() {
        let expected = "\
rail pause = command --reason <1>
rail pause --output = $FORMAT -o =json =table value
rail pause --reason = value
rail pause --sure = switch
rail pause --yes = -y switch
rail pause <1> = value
rail pause <2> = many value
";
        assert_eq!(facts(HELP).text(), expected);
    }

    #[test]
    fn each_loss_is_named() {
        for (from, to, named) in [
            ("--reason <REASON>  Why", "--why <REASON>  Why", "`rail pause --reason` is gone"),
            ("-y, --yes", "    --yes", "`rail pause --yes` was `-y switch`, but is `switch`"),
            ("--yes ", "--yes <BOOL>", "`rail pause --sure` was `switch`, but is `value`"),
            ("table, json", "table", "`rail pause --output` was"),
            ("FORMAT=", "STYLE=", "`rail pause --output` was"),
            ("  [MORE]...  Others\n", "", "`rail pause <2>` is gone"),
            ("[OPTIONS]", "[OPTIONS] --output <FORMAT>", "`rail pause` was `command --reason <1>`, but is"),
        ] {
            let breaches = breaches_with(from, to, &[]);
            assert!(breaches.first().is_some_and(|breach| breach.starts_with(named)), "{to}: {breaches:?}");
        }
    }

    #[test]
    fn additions_hidden_flags_and_fewer_demands_pass() {
        assert_eq!(breaches_with("table, json", "table, json, yaml", &[]), [""; 0]);
        assert_eq!(breaches_with("--reason <REASON>  Why", "--why <REASON>  Why", &["--reason"]), [""; 0]);
        assert_eq!(breaches_with("--reason <REASON> <QUEUE>", "[QUEUE]", &[]), [""; 0]);
    }
}
