//! `rail singleton`: tasks that run on one of many machines at a time.

mod run;

use clap::{Args, Subcommand};
use ticketrail_client::Client;

use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::singleton::{SingletonCard, SingletonLine};

#[derive(Debug, Args)]
pub(crate) struct SingletonArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Run a command on one machine at a time: waits until no other machine runs it
    Run(run::Run),
    /// List singletons and their holders
    #[command(visible_alias = "list")]
    Ls,
    /// Show one singleton: its holder, and the note left for the next holder
    Show {
        /// The singleton
        singleton: String,
        /// Keep running, and show each change of holder
        #[arg(long)]
        watch: bool,
    },
    /// Take a singleton from its holder, so that another machine can acquire it immediately
    Release {
        /// The singleton
        singleton: String,
        /// The reason, for the audit log of the server
        #[arg(long, value_parser = parse::reason)]
        reason: String,
        /// Also delete the singleton and its note. The next holder starts without that note: an outbox relay
        /// may then send its last rows again
        #[arg(long)]
        forget: bool,
    },
}

pub(crate) async fn run(args: SingletonArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, &args.connection, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, connection: &Connection, verb: Verb, format: Format) -> Result<Exit, Failure> {
    match verb {
        Verb::Run(args) => run::run(client, connection, args).await,
        Verb::Ls => {
            let lines: Vec<_> = client.singletons().await?.into_iter().map(SingletonLine::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no singletons yet: run a command as one with `rail singleton run relay -- ./relay`");
            }
            Ok(Exit::Ok)
        }
        Verb::Show { singleton, watch: false } => {
            output::card(format, &SingletonCard::new(client.singleton(singleton).get().await?))?;
            Ok(Exit::Ok)
        }
        Verb::Show { singleton, watch: true } => {
            let mut holders = client.singleton(singleton).watch();
            loop {
                let line = SingletonLine::new(holders.next().await?);
                match format {
                    Format::Table => output::print(&(output::one_line(&line.to_string()) + "\n"))?,
                    Format::Json | Format::Jsonl => output::list(Format::Jsonl, &[line])?,
                }
            }
        }
        Verb::Release { singleton, reason, forget } => {
            let released = client.singleton(&singleton);
            if forget {
                released.forget(reason).await?;
                output::say(format!("singleton {singleton} is forgotten"));
            } else {
                released.release(reason).await?;
                output::say(format!("singleton {singleton} is free; its holder is told when it renews its lease"));
            }
            Ok(Exit::Ok)
        }
    }
}
