//! `rail dependency`: what the work on messages needs, such as a payment gateway.

use std::time::Duration;

use clap::{Args, Subcommand};
use ticketrail_client::{Client, Dependency, DependencySettings};

use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::dependency::{DependencyCard, DependencyLine};

#[derive(Debug, Args)]
pub(crate) struct DependencyArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a dependency, or change its settings; omitted settings are unchanged
    Put(Put),
    /// List dependencies: whether each is available, and its leases
    #[command(visible_alias = "list")]
    Ls,
    /// Show one dependency: its circuit breaker, its settings and its queues
    Show {
        /// The dependency
        dependency: String,
    },
    /// Open the circuit breaker: the queues deliver nothing until it is closed manually
    Open(ByHand),
    /// Close the circuit breaker: the queues deliver again
    Close(ByHand),
    /// Delete a dependency that no queue uses
    Delete {
        /// The dependency
        dependency: String,
        #[command(flatten)]
        sure: Sure,
    },
}

#[derive(Debug, Args)]
struct ByHand {
    /// The dependency
    dependency: String,
    /// The reason, shown with the dependency
    #[arg(long, value_parser = parse::reason)]
    reason: String,
}

#[derive(Debug, Args)]
struct Put {
    /// The dependency
    dependency: String,
    /// The maximum number of messages leased at once, across all its queues; 0: no limit [default: 0]
    #[arg(long, value_name = "N")]
    max_leased: Option<u64>,
    /// The delivery rate limit, in messages per second, across all its queues; 0: no limit [default: 0]
    #[arg(long, value_name = "RATE")]
    rate: Option<f64>,
    /// The burst size of the rate limit; 0: one second's worth of messages [default: 0]
    #[arg(long, value_name = "N")]
    burst: Option<u64>,
    /// How many failure signals open the circuit breaker; 0: it is only opened manually [default: 5]
    #[arg(long, value_name = "N")]
    breaker_signals: Option<u32>,
    /// The window in which signals are counted, 1s to 1h [default: 5m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    breaker_window: Option<Duration>,
    /// How long until the first probe, 100ms to 1d [default: 5s]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    breaker_pause: Option<Duration>,
    /// Each failed probe doubles the pause, up to this limit, at most 1d [default: 1m]
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    breaker_pause_cap: Option<Duration>,
    /// The maximum number of concurrent probes, 1 to 100 [default: 1]
    #[arg(long, value_name = "N")]
    breaker_probes: Option<u32>,
}

pub(crate) async fn run(args: DependencyArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    let author = || std::env::var("USER").unwrap_or_else(|_| "rail".to_owned());
    match verb {
        Verb::Put(args) => {
            let Put { dependency, max_leased, rate, burst, breaker_signals, breaker_window, .. } = args;
            let settings = DependencySettings {
                max_leased,
                rate,
                burst,
                breaker_signals,
                breaker_window,
                breaker_pause: args.breaker_pause,
                breaker_pause_cap: args.breaker_pause_cap,
                breaker_probes: args.breaker_probes,
            };
            let dependency = client.dependency(dependency);
            dependency.put(settings).await?;
            changed(&dependency, format).await
        }
        Verb::Ls => {
            let lines: Vec<_> = client.dependencies().await?.into_iter().map(DependencyLine::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say(
                    "no dependencies yet: create one with `rail dependency put payment-gateway --max-leased 50`",
                );
            }
            Ok(Exit::Ok)
        }
        Verb::Show { dependency } => show(&client.dependency(dependency), format).await,
        Verb::Open(ByHand { dependency, reason }) => {
            let dependency = client.dependency(dependency);
            dependency.open(&reason, &author()).await?;
            changed(&dependency, format).await
        }
        Verb::Close(ByHand { dependency, reason }) => {
            let dependency = client.dependency(dependency);
            dependency.close(&reason, &author()).await?;
            changed(&dependency, format).await
        }
        Verb::Delete { dependency, sure } => {
            confirm(&sure, &format!("delete dependency {dependency}?"))?;
            client.dependency(&dependency).delete().await?;
            output::say(format!("dependency {dependency} is deleted"));
            Ok(Exit::Ok)
        }
    }
}

/// Prints a dependency after a change. For people, it is as short as in a list.
async fn changed(dependency: &Dependency, format: Format) -> Result<Exit, Failure> {
    if format != Format::Table {
        return show(dependency, format).await;
    }
    output::list(format, &[DependencyLine::new(dependency.get().await?)])?;
    Ok(Exit::Ok)
}

async fn show(dependency: &Dependency, format: Format) -> Result<Exit, Failure> {
    output::card(format, &DependencyCard::new(dependency.get().await?))?;
    Ok(Exit::Ok)
}
