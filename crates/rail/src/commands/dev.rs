//! `rail dev`: one node for trials.

use std::net::SocketAddr;

use clap::Args;
use ticketrail_server::{Addresses, Config};

use super::serve::{self, Flags};
use crate::exit::{Exit, Failure};
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    #[command(flatten)]
    flags: Flags,
}

pub(crate) fn run(mut args: DevArgs) -> Result<Exit, Failure> {
    args.flags.console.get_or_insert(true);
    args.flags.auto_finalize_upgrade.get_or_insert(true);
    let config = Config::load(None, args.flags.into())
        .map_err(|error| Failure::usage(error.to_string(), "see `rail dev --help`"))?;
    ticketrail_server::init(&config)?;
    let say_hints = |bound: Addresses| output::say_lines(&hints(&config, bound.grpc, bound.http));
    serve::serve(ticketrail_server::run_and_notify(config.clone(), ticketrail_server::stop_signal(), say_hints))
}

/// Commands to try next. They include the server's address if it is not the default.
fn hints(config: &Config, address: SocketAddr, http: Option<SocketAddr>) -> String {
    let scheme = if config.tls_cert_file.as_os_str().is_empty() { "http" } else { "https" };
    let export = match address.port() {
        50_000 if address.ip().is_loopback() && scheme == "http" => String::new(),
        _ => format!("\n  export TICKETRAIL_ADDR={scheme}://{address}"),
    };
    let console = match http {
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
