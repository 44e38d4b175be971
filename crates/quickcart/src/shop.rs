//! What all programs of QuickCart share: where the servers are, and where the sockets and ledgers are.

use std::io::BufRead as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use ticketrail_client::saga::inbox::InboxError;
use ticketrail_client::saga::{FileInbox, Saga};
use ticketrail_client::{Client, Error};

use crate::outside::{Company, Name};

/// The definition of the saga, in `quickcart-order.yaml`.
pub(crate) const SAGA: &str = "quickcart-order";

/// The topic of all events about orders.
pub(crate) const TOPIC: &str = "orders";

/// The command to stop between the effect and the ack of the next call.
pub(crate) const HALT: &str = "halt";

/// How long a call may take. A change of leader takes only a small part of it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The flags of each program.
#[derive(Debug, Clone, Args)]
pub(crate) struct Shop {
    /// The servers' addresses
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "http://127.0.0.1:50000",
        env = "TICKETRAIL_ADDR",
        global = true
    )]
    pub(crate) addresses: Vec<String>,
    /// The directory with the sockets and ledgers of all programs
    #[arg(long, default_value = "quickcart-data", global = true)]
    pub(crate) dir: PathBuf,
    /// Ends when stdin is closed, and takes commands from it: for the demo
    #[arg(long, hide = true, global = true)]
    pub(crate) steered: bool,
    /// Whether the worker has to stop between the effect and the ack of its next call.
    #[arg(skip)]
    pub(crate) halt: Arc<AtomicBool>,
}

impl Shop {
    /// Takes commands from stdin, if the demo has started this program. When stdin is closed, the demo is gone, and the
    /// process ends.
    pub(crate) fn follow_stdin(&self) {
        if !self.steered {
            return;
        }
        let halt = Arc::clone(&self.halt);
        std::thread::spawn(move || {
            for line in std::io::stdin().lock().lines() {
                if line.is_ok_and(|line| line == HALT) {
                    halt.store(true, Ordering::SeqCst);
                }
            }
            std::process::exit(1);
        });
    }

    /// A connection to the cluster.
    pub(crate) fn client(&self) -> Result<Client, Error> {
        Client::builder().addresses(&self.addresses).timeout(TIMEOUT).connect()
    }

    /// The inbox of a service. The shop's folder outlives its cluster, so restored sagas can rely on it.
    pub(crate) fn inbox(&self, service: &str) -> Result<FileInbox, InboxError> {
        FileInbox::builder(self.dir.join(format!("{service}.inbox"))).answers_checks().open()
    }

    /// The sagas of all orders. The id of each is the order's number.
    pub(crate) fn orders(&self) -> Result<Saga, Error> {
        Ok(self.client()?.saga(SAGA))
    }

    /// A company that QuickCart works with.
    pub(crate) fn company(&self, name: Name) -> Company {
        Company::new(name, &self.dir)
    }
}
