//! `rail`: the server and the operator's tool in one program. The parts:
//!
//! - [`commands`]: one file for each command; [`cli`]: the command tree for clap;
//! - `demo`: `rail demo`;
//! - [`ticketrail_cli`]: `rail msg`, `rail work`, and what all commands share;
//! - [`view`]: printing; [`settings`]: a queue's settings on the command line, in files and in output; [`yaml`]: reads YAML;
//!   [`toml_text`]: writes TOML; [`progress`]: a progress bar;
//! - [`empty`]: refuses empty values;
//! - [`store`]: object storage; [`metrics`]: serves those of a relay, an archiver or a standby;
//! - [`topology`]: queues and namespaces in a file, and how they differ from those of the server; [`saga_file`]: definitions of
//!   sagas in a file.

mod cli;
mod commands;
mod confirm;
#[cfg(feature = "server")]
mod demo;
mod empty;
mod metrics;
mod partial_view;
mod progress;
#[cfg(test)]
mod reference;
mod saga_file;
mod settings;
mod store;
mod toml_text;
mod topology;
mod view;
mod yaml;

use std::process::ExitCode;

use ticketrail_cli::{clock, connect, exit, input, login, output, parse, process_group};

fn main() -> ExitCode {
    let ended = cli::run();
    login::finish_renewal();
    match ended {
        Ok(exit) => exit.into(),
        Err(failure) => {
            output::say_lines(&failure.to_string());
            failure.exit.into()
        }
    }
}
