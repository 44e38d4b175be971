//! The settings of a server, each with a value that the release took: `heartbeat = "100ms"`. And the settings of queues, as the
//! file that the release's `rail export` wrote.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::facts::{Breach, Facts};
use crate::program::{Rail, Ran, Server};

/// The name of the exported file in the folder of a release.
pub(crate) const EXPORT: &str = "export.toml";

fn print_config(rail: &Rail) -> Command {
    let mut command = rail.command();
    command.args(["serve", "--print-config"]);
    command
}

/// All settings, with their defaults.
pub(crate) fn observe(rail: &Rail) -> anyhow::Result<Facts> {
    // The default of `name` is the name of this machine.
    Ok(Facts::parse(&Ran::of(print_config(rail).args(["--name", "node"]))?.ok()?))
}

/// The settings that the server refuses in a file, as a variable or as a flag.
pub(crate) fn breaches(old: &Facts, rail: &Rail) -> anyhow::Result<Vec<Breach>> {
    let (all, mut breaches): (Vec<_>, _) = (old.iter().collect(), Vec::new());
    for way in [Way::File, Way::Variable, Way::Flag] {
        let Some(of_all) = way.refusal(&all, rail)? else { continue };
        let before = breaches.len();
        for setting in &all {
            breaches.extend(way.refusal(&[*setting], rail)?.map(|refusal| Breach::new(setting.0, refusal)));
        }
        if breaches.len() == before {
            breaches.push(Breach::new("the set of all settings", of_all));
        }
    }
    Ok(breaches)
}

/// A way to give the server a setting.
#[derive(Debug, Clone, Copy)]
enum Way {
    File,
    Variable,
    Flag,
}

impl Way {
    /// Why the server refuses these keys and values. `None`: it takes them.
    fn refusal(self, settings: &[(&str, &str)], rail: &Rail) -> anyhow::Result<Option<String>> {
        let mut command = print_config(rail);
        let plain = settings.iter().map(|(key, value)| (key, value.trim_matches('"')));
        let way = match self {
            Way::File => {
                let text: String = settings.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
                fs::write(rail.folder().join("settings.toml"), text)?;
                command.args(["--config", "settings.toml"]);
                "in a file"
            }
            Way::Variable => {
                command.envs(plain.map(|(key, value)| (format!("TICKETRAIL_{}", key.to_uppercase()), value)));
                "as a variable"
            }
            Way::Flag => {
                // The flag for a path takes no empty value. All flags are also held with the commands.
                let given = plain.filter(|(_, value)| !value.is_empty());
                command.args(given.map(|(key, value)| format!("--{}={value}", key.replace('_', "-"))));
                "as a flag"
            }
        };
        let ran = Ran::of(&mut command)?;
        Ok((!ran.is_ok()).then(|| format!("is refused {way}: {}", ran.complaint())))
    }
}

/// A breach if `rail apply` refuses the exported file.
pub(crate) fn export_breaches(export: &Path, server: &Server<'_>) -> anyhow::Result<Vec<Breach>> {
    let ran = Ran::of(server.command().args(["apply", "--yes", "--file"]).arg(export))?;
    let refusal = (!ran.is_ok()).then(|| Breach::new(EXPORT, format!("is refused: {}", ran.complaint())));
    Ok(refusal.into_iter().collect())
}
