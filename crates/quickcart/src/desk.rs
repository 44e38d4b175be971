//! A worker's desk: the company that it works with, and a ledger with a line for each of its attempts.
//!
//! A real worker needs only the company. The ledger is for the demo, which also uses this file to kill a worker at the
//! worst moment: after it has done its work, and before the cluster knows.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use ticketrail_client::TaskError;
use ticketrail_client::saga::Call;
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::Ledger;

use crate::outside::{Company, Name};
use crate::shop::Shop;

/// A worker's attempt at one call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempt {
    /// When it ended, in nanoseconds of the machine's monotonic clock.
    pub(crate) at_ns: u64,
    /// The order.
    pub(crate) order: String,
    /// The step of the saga.
    pub(crate) step: String,
    /// How often its message was leased, this time included.
    pub(crate) receive_count: u32,
    /// Why it failed; empty: it is done.
    pub(crate) code: String,
}

/// The result of a handler, later.
type Later<T> = Pin<Box<dyn Future<Output = Result<T, TaskError>> + Send>>;

/// The desk of a worker.
#[derive(Debug, Clone)]
pub(crate) struct Desk {
    company: Company,
    ledger: Arc<Mutex<Ledger>>,
    halt: Arc<AtomicBool>,
}

impl Desk {
    /// Opens the ledger of a worker that works with a company.
    pub(crate) fn open(shop: &Shop, worker: &str, company: Name) -> anyhow::Result<Self> {
        let ledger = Arc::new(Mutex::new(Ledger::open(&ledger_of(&shop.dir, worker))?));
        Ok(Self { company: shop.company(company), ledger, halt: Arc::clone(&shop.halt) })
    }

    /// Gives the company to a handler that does or undoes a step, and writes down how each of its calls ended.
    pub(crate) fn does<H, I, F, T>(&self, handler: H) -> impl Fn(I, Call) -> Later<T> + Send + Sync + 'static
    where
        I: 'static,
        H: Fn(Company, I, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<T, TaskError>> + Send + 'static,
        T: Send + 'static,
    {
        let desk = self.clone();
        move |input, call| {
            let attempt = Attempt {
                at_ns: 0,
                order: call.saga.id.clone(),
                step: call.step.clone(),
                receive_count: call.task.receive_count,
                code: String::new(),
            };
            let (desk, running) = (desk.clone(), handler(desk.company.clone(), input, call));
            Box::pin(async move {
                let done = running.await;
                let code = done.as_ref().err().map(code).unwrap_or_default();
                desk.write(Attempt { at_ns: monotonic_ns(), code, ..attempt }).await?;
                done
            })
        }
    }

    /// Gives the company to a handler that only asks what became of a call.
    pub(crate) fn asks<H, F>(&self, handler: H) -> impl Fn(Call) -> F + Send + Sync + 'static
    where
        H: Fn(Company, Call) -> F + Send + Sync + 'static,
        F: Future<Output = Result<bool, TaskError>> + Send + 'static,
    {
        let company = self.company.clone();
        move |call| handler(company.clone(), call)
    }

    /// Writes an attempt down. If the demo has asked for it, this never returns after the next successful one.
    async fn write(&self, attempt: Attempt) -> Result<(), TaskError> {
        let written = self.ledger.lock().unwrap_or_else(PoisonError::into_inner).append(&attempt);
        written.map_err(|error| TaskError::retry("LEDGER", format!("{error:#}")))?;
        if attempt.code.is_empty() && self.halt.swap(false, Ordering::SeqCst) {
            let line = serde_json::to_string(&attempt).map_err(|error| TaskError::retry("LEDGER", error))?;
            // The demo reads this line, and then kills this process. If the demo is gone, the process ends with stdin.
            let _ = writeln!(std::io::stdout().lock(), "{line}");
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

/// The ledger of a worker in `dir`.
pub(crate) fn ledger_of(dir: &Path, worker: &str) -> PathBuf {
    dir.join(format!("{worker}.attempts.jsonl"))
}

/// A short code for an error.
fn code(error: &TaskError) -> String {
    match error {
        TaskError::Retry { code, .. } | TaskError::Permanent { code, .. } => code.clone(),
        TaskError::Unavailable { .. } => "UNAVAILABLE".to_owned(),
    }
}
