//! Log lines on stderr, and a last one before a panic ends the server.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::{SubscriberInitExt as _, TryInitError};

use crate::config::{Config, LogFormat};

/// Operators do not need what libraries log below a warning. openraft's warnings are off too, because it repeats them
/// several times a second while a peer is gone; the node reports that once. So does it if Raft has stopped, which is no error if
/// the node was asked to. h2's are off because any client can trigger
/// them. Audit lines are logged at every level.
const QUIET: &str = "audit=info,openraft=error,openraft::raft::raft_inner=off,openraft::raft::stream_append=off,\
                     h2=error,hyper=warn,hyper_util=warn,tonic=warn,tower=warn";

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// The filter for a log level or for directives.
pub(crate) fn filter(level: &str) -> Result<EnvFilter, String> {
    let is_level = |text: &str| LEVELS.contains(&text.trim().to_lowercase().as_str());
    // The library takes any other word for a part of the program, and logs nothing else: `warning` would be silence.
    if let Some(unknown) = level.split(',').find(|part| !part.contains(['=', '[']) && !is_level(part)) {
        let levels = LEVELS.join(", ");
        return Err(format!(
            "expected {levels}, or directives such as info,ticketrail_node=debug, but got {unknown:?}"
        ));
    }
    let directives = if is_level(level) { format!("{level},{QUIET}") } else { level.to_owned() };
    let wrong = |e| format!("expected a level such as info, or directives such as info,ticketrail_node=debug, but {e}");
    EnvFilter::builder().parse(directives).map_err(wrong)
}

/// Sends log lines to stderr as `config` says. Call this once in a process, before [`crate::run`].
pub(crate) fn init(config: &Config) -> anyhow::Result<()> {
    let filter = filter(&config.log_level).map_err(anyhow::Error::msg)?;
    let terminal = std::io::stderr().is_terminal();
    let json = match config.log_format {
        LogFormat::Auto => !terminal,
        LogFormat::Pretty => false,
        LogFormat::Json => true,
    };
    let base = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let done: Result<(), TryInitError> = if json {
        base.with(lines.json().flatten_event(true).with_current_span(false)).try_init()
    } else {
        base.with(lines.with_ansi(terminal)).try_init()
    };
    Ok(done?)
}

/// Makes a panic in any thread end the process, after its message and a log line. A replica that has lost a task must
/// not go on half alive.
pub(crate) fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        print(info);
        tracing::error!(panic = %info, "a panic ends this process; what was acknowledged is safe");
        std::process::abort();
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_directives_are_filters_and_nonsense_is_refused() {
        assert!(filter("info").is_ok_and(|f| f.to_string().contains("openraft=error")));
        assert!(filter("warn,ticketrail_node=debug").is_ok_and(|f| !f.to_string().contains("openraft")));
        for wrong in ["info,=", "ticketrail=loud"] {
            assert!(filter(wrong).unwrap_err().starts_with("expected a level"), "{wrong}");
        }
    }
}
