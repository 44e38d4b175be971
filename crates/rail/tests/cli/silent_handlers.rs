//! A handler that reports no progress for 15 minutes is shown.

use std::process::Command;
use std::time::Duration;

use ticketrail_client::testing::Server;

use crate::server::Ran;

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_whose_handler_is_silent_for_15_minutes_is_shown_and_fails_a_check() -> anyhow::Result<()> {
    let server = Server::start_program(env!("CARGO_BIN_EXE_rail")).await?;
    let admin = server.client()?.admin();
    let rail = |line: &str| {
        let args: Vec<&str> = line.split(' ').collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_rail"));
        Ran::new(&args, command.args(&args).env("TICKETRAIL_ADDR", server.address()).output().expect("its output"))
    };
    rail("msg send reports monthly").ends(0);
    rail("msg receive reports --lease 1h").ends(0);
    for (minutes, is_silent) in [(14, false), (1, true)] {
        admin.advance_clock(Duration::from_mins(minutes), Duration::from_millis(1)).await?;
        assert_eq!(rail("queue show reports").ends(0).stdout.contains("may be hung"), is_silent);
        rail("check queue reports --depth-crit 9").ends(i32::from(is_silent));
    }
    Ok(())
}
