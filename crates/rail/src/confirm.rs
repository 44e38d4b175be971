//! Asks for confirmation before a change that cannot be undone.

use std::io::{self, BufRead as _, IsTerminal as _};

use clap::Args;

use crate::exit::{Exit, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct Sure {
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    pub(crate) yes: bool,
}

/// Asks for confirmation, unless the flag is set. If there is no terminal to ask on, the command is refused.
pub(crate) fn confirm(sure: &Sure, question: &str) -> Result<(), Failure> {
    if sure.yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(
            format!("expected an answer to {question:?}, but stdin is not a terminal"),
            "pass --yes to confirm",
        ));
    }
    output::say(format!("{question} [y/N]"));
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::plain(Exit::Failed, "not done")),
    }
}
