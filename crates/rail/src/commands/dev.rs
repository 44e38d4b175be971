//! `rail dev`: one node for trials and for tests.

mod relay;
mod stuck;

use std::net::SocketAddr;

use clap::Args;
use ticketrail_server::{Addresses, Config, TestClock};
use tokio::sync::watch;

use self::relay::DevRelay;
use super::serve::{self, Flags};
use crate::exit::{Exit, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// Also run the outbox relay for this PostgreSQL database, and create the outbox if it is missing. Missing parameters come from
    /// the PG* variables; DATABASE_URL is not read
    #[arg(long, value_name = "URL")]
    database_url: Option<String>,
    /// The namespace to which that relay forwards
    #[arg(long, requires = "database_url", default_value = "default", value_name = "NAME")]
    outbox_namespace: String,
    /// Run a node for tests: `rail clock advance` skips time, and the relay takes the outbox over from earlier test nodes
    #[arg(long)]
    for_tests: bool,
    /// Stop gracefully when stdin is closed; for programs that start servers as children
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) fn run(args: DevArgs) -> Result<Exit, Failure> {
    let DevArgs { database_url, outbox_namespace, for_tests, stop_with_stdin, mut flags } = args;
    flags.console.get_or_insert(true);
    flags.auto_finalize_upgrade.get_or_insert(true);
    let config =
        Config::load(None, flags.into()).map_err(|error| Failure::usage(error.to_string(), "see `rail dev --help`"))?;
    let relay = database_url.map(|url| DevRelay::new(&url, outbox_namespace, for_tests, &config)).transpose()?;
    ticketrail_server::init(&config)?;
    serve::serve(async {
        let mut test_clock = for_tests.then(TestClock::default);
        if let Some(relay) = &relay {
            test_clock = relay.prepare(test_clock).await?;
        }
        let (bound, address) = watch::channel(None);
        let on_serving = |addresses: Addresses| {
            output::say_lines(&hints(&config, addresses.grpc, addresses.http));
            bound.send_replace(Some(addresses.grpc));
        };
        // The relay stops first, so that it marks what it has sent.
        let mut relayed = Ok(());
        let shutdown = async {
            match &relay {
                Some(relay) => relayed = relay.run(address, serve::shutdown(stop_with_stdin)).await,
                None => serve::shutdown(stop_with_stdin).await,
            }
        };
        ticketrail_server::run_for_development(config.clone(), test_clock, shutdown, on_serving).await?;
        relayed
    })
}

/// Commands to try next. They include the server's address if it is not the default.
fn hints(config: &Config, address: SocketAddr, http: Option<SocketAddr>) -> String {
    let scheme = if config.tls_cert_file.as_os_str().is_empty() { "http" } else { "https" };
    let export = match address.port() {
        50_000 if address.ip().is_loopback() && scheme == "http" => String::new(),
        _ => format!("\n  export TICKETRAIL_ADDR={scheme}://{address}"),
    };
    let console = match http {
        Some(_) if config.console && !config.console_url.is_empty() => format!("The console: {}\n", config.console_url),
        Some(address) if config.console => format!("The console: {scheme}://{address}/\n"),
        Some(_) | None => String::new(),
    };
    format!(
        "\nTicketrail for development: one node, gRPC on {address}, HTTP on {}, data in {}. Not for production.\n\
         Try, in another terminal:{export}\n\
         \x20 rail msg send orders '{{\"table\": 7}}'\n\
         \x20 rail queue ls\n\
         \x20 rail msg receive orders\n\
         \x20 rail msg ack TOKEN\n\
         {console}Ctrl-C stops it; the data stays.\n",
        http.map_or_else(|| "none".to_owned(), |address| address.to_string()),
        config.data_dir.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hints_name_an_address_that_clients_do_not_know() {
        let config = Config::defaults();
        let text = hints(&config, config.listen, None);
        assert!(text.contains("rail msg send orders") && !text.contains("TICKETRAIL_ADDR"), "{text}");
        assert!(
            hints(&config, ([127, 0, 0, 1], 7_000).into(), None)
                .contains("export TICKETRAIL_ADDR=http://127.0.0.1:7000")
        );
    }
}
