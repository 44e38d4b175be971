//! QuickCart: an order system on Ticketrail. It is the example to learn from, and the demo.
//!
//! A shopper orders some CDs. They are taken from the shelf, the money is held, the store accepts, a courier comes. Any of
//! this can fail, and then all that was done is undone. `quickcart-order.yaml` says which steps there are.
//!
//! **To see how a step is made, read `payment.rs`.**
//!
//! - [`checkout`]: accepts orders, each a [`basket`], and announces them, by way of its [`outbox`] if it has a database;
//! - [`pace`]: when the next shopper comes;
//! - [`stock`], [`fraud`], [`payment`], [`store`], [`courier`], [`notification`]: the workers, one for each step;
//! - [`stores`]: which store an order is for, and the limit of each;
//! - [`expiry`]: cancels orders that take too long;
//! - [`shop`], [`desk`]: what all programs share;
//! - [`outside`]: the companies that QuickCart works with, such as the payment gateway;
//! - [`demo`]: runs all of it, breaks it, and audits the ledgers.

mod basket;
mod checkout;
mod courier;
mod demo;
mod desk;
mod expiry;
mod fraud;
mod notification;
mod outbox;
mod outside;
mod pace;
mod payment;
mod shop;
mod stock;
mod store;
mod stores;

use std::fmt;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};

use self::checkout::CheckoutArgs;
use self::demo::DemoArgs;
use self::demo::mend::{self, MendArgs};
use self::outside::company::{self, Flaws};
use self::shop::Shop;

/// QuickCart, the example order system of Ticketrail.
#[derive(Debug, Parser)]
#[command(version, propagate_version = true)]
struct Cli {
    #[command(flatten)]
    shop: Shop,
    #[command(subcommand)]
    program: Program,
}

#[derive(Debug, Subcommand)]
enum Program {
    /// Runs everything on three nodes, kills processes meanwhile, and audits what became of each order
    Demo(DemoArgs),
    /// Starts orders with a wrong saga, mends them while leaders are killed, and audits them
    Mend(MendArgs),
    /// Accepts orders
    Checkout(CheckoutArgs),
    /// Runs a worker
    Worker {
        #[arg(value_enum)]
        name: Worker,
    },
    /// Runs a company that the workers need
    Company {
        #[arg(value_enum)]
        name: outside::Name,
        #[command(flatten)]
        flaws: Flaws,
    },
}

/// The workers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Worker {
    /// Reserves CDs in the warehouse
    Stock,
    /// Looks for suspicious orders
    Fraud,
    /// Holds the shopper's money
    Payment,
    /// Shows orders to the store
    Store,
    /// Answers for the store
    Tablet,
    /// Finds couriers
    Courier,
    /// Tells shoppers that their orders will come
    Notification,
    /// Cancels orders that take too long
    Expiry,
}

impl Worker {
    async fn run(self, shop: &Shop) -> anyhow::Result<()> {
        match self {
            Worker::Stock => stock::run(shop).await,
            Worker::Fraud => fraud::run(shop).await,
            Worker::Payment => payment::run(shop).await,
            Worker::Store => store::run(shop).await,
            Worker::Tablet => store::tablet(shop).await,
            Worker::Courier => courier::run(shop).await,
            Worker::Notification => notification::run(shop).await,
            Worker::Expiry => expiry::run(shop).await,
        }
    }
}

impl fmt::Display for Worker {
    /// Its name on the command line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.write_str(value.get_name()))
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let Cli { shop, program } = Cli::parse();
    shop.follow_stdin();
    if !matches!(program, Program::Demo(_) | Program::Mend(_)) {
        std::fs::create_dir_all(&shop.dir)?;
    }
    match program {
        Program::Demo(args) => return demo::run(args).await,
        Program::Mend(args) => return mend::run(args).await,
        Program::Checkout(args) => checkout::run(&shop, &args).await?,
        Program::Worker { name } => name.run(&shop).await?,
        // It blocks, because it answers one request after the other.
        Program::Company { name, flaws } => {
            tokio::task::spawn_blocking(move || company::run(name, &shop.dir, flaws)).await??;
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use clap::error::ErrorKind;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn workers_can_be_chosen_only_for_a_polyglot_demo() {
        let parse = |line: &str| Cli::try_parse_from(line.split(' ')).map(drop).map_err(|error| error.kind());
        assert_eq!(parse("quickcart demo --polyglot sdks --only payment,stock"), Ok(()));
        assert_eq!(parse("quickcart demo --only payment"), Err(ErrorKind::MissingRequiredArgument));
        assert_eq!(parse("quickcart demo --polyglot sdks --only baker"), Err(ErrorKind::InvalidValue));
    }
}
