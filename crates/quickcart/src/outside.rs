//! The companies that QuickCart works with: the warehouse, the payment gateway, the stores, the couriers and the mail.
//!
//! Each of them holds something for an order, such as CDs, money or a courier, and releases it again. Here each company
//! is a small program ([`company`]) with a socket and a ledger ([`mod@book`]). It can be told to fail.
//!
//! Workers use [`Company`]. Like real companies, these may do what was asked and never answer. So a worker must be able
//! to ask for the same thing twice: each request has a key, and a second request with the same key has no effect.

pub(crate) mod book;
pub(crate) mod company;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use ticketrail_client::TaskError;
use ticketrail_client::saga::Call;
use ticketrail_demo::orders::{Order, fnv1a};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// How long a worker waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long a company may stand still. Then it carries out what has come in, which must not be later than [`LATEST`].
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// No request has an effect later than this. When a worker dies, the SDK waits for so long until it believes that its call
/// has had no effect.
pub(crate) const LATEST: Duration = Duration::from_secs(10);

/// The name of a company.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Name {
    /// Holds CDs for an order
    Warehouse,
    /// Holds the shopper's money
    Gateway,
    /// Shows an order to the store, which accepts it or not
    Store,
    /// Holds a courier
    Couriers,
    /// Tells the shopper; that cannot be taken back
    Mail,
}

impl Name {
    /// All companies, in the order in which a saga comes to them.
    pub(crate) const ALL: [Name; 5] = [Name::Warehouse, Name::Gateway, Name::Store, Name::Couriers, Name::Mail];

    /// Its ledger in `dir`.
    pub(crate) fn ledger(self, dir: &Path) -> PathBuf {
        dir.join(format!("{self}.jsonl"))
    }

    fn socket(self, dir: &Path) -> PathBuf {
        dir.join(format!("{self}.sock"))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Name::Warehouse => "warehouse",
            Name::Gateway => "gateway",
            Name::Store => "store",
            Name::Couriers => "couriers",
            Name::Mail => "mail",
        })
    }
}

/// The gateway's id for the payment that was made with this key.
pub(crate) fn payment_id(key: &str) -> String {
    format!("pay_{:016x}", fnv1a(key.bytes()))
}

/// A request to a company. A repeat with the same key has no second effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Request {
    /// Hold something for a line of the order. Only the warehouse has more than line 0.
    Hold { key: String, order: Order, line: u32 },
    /// Release what is held under this key.
    Release { key: String, order: Order, line: u32 },
    /// Say whether something is held under this key, or was.
    LookUp { key: String },
}

/// The answer of a company.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Answer {
    /// It is done, now or earlier. To [`Request::LookUp`]: something is held under this key, or was.
    Yes,
    /// To [`Request::LookUp`]: nothing was ever held under this key.
    No,
    /// Not now. Ask again later.
    Busy(String),
    /// No, for good. The first text is a code.
    Refused(String, String),
}

/// Why a company did not do what was asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Not now. It has done nothing.
    Busy(String),
    /// Never. It has done nothing.
    Refused { code: String, text: String },
    /// There was no answer. It may have done what was asked, or may still do it.
    Silent(String),
}

impl From<Trouble> for TaskError {
    /// Only a refusal is final. In all other cases the message is delivered again later.
    fn from(trouble: Trouble) -> Self {
        match trouble {
            Trouble::Busy(text) => TaskError::retry("BUSY", text),
            Trouble::Refused { code, text } => TaskError::permanent(code, text),
            Trouble::Silent(text) => TaskError::retry("NO_ANSWER", text),
        }
    }
}

/// A company, as workers see it.
#[derive(Debug, Clone)]
pub(crate) struct Company {
    name: Name,
    socket: PathBuf,
    line: u32,
}

impl Company {
    /// The company whose program has its socket in `dir`.
    pub(crate) fn new(name: Name, dir: &Path) -> Self {
        Self { name, socket: name.socket(dir), line: 0 }
    }

    /// The same company, for requests about this line of an order.
    pub(crate) fn for_line(self, line: u32) -> Self {
        Self { line, ..self }
    }

    /// Holds something for an order: CDs, money, a courier.
    pub(crate) async fn hold(&self, key: &str, order: &Order) -> Result<(), Trouble> {
        let request = Request::Hold { key: key.to_owned(), order: order.clone(), line: self.line };
        self.ask(request).await.map(drop)
    }

    /// Releases what is held under this key. If nothing is, the company remembers that it must not hold anything later.
    pub(crate) async fn release(&self, key: &str, order: &Order) -> Result<(), Trouble> {
        let request = Request::Release { key: key.to_owned(), order: order.clone(), line: self.line };
        self.ask(request).await.map(drop)
    }

    /// Whether something is held under this key, or was.
    pub(crate) async fn knows(&self, key: &str) -> Result<bool, Trouble> {
        self.ask(Request::LookUp { key: key.to_owned() }).await
    }

    /// Finds out for the SDK whether a call took effect that never ended, because its worker died.
    pub(crate) async fn look_up(self, call: Call) -> Result<bool, TaskError> {
        Ok(self.knows(&call.forward_key).await?)
    }

    async fn ask(&self, request: Request) -> Result<bool, Trouble> {
        let answer = match tokio::time::timeout(PATIENCE, self.exchange(&request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => {
                return Err(Trouble::Silent(format!("expected an answer of the {}, but {error}", self.name)));
            }
            Err(_) => return Err(Trouble::Silent(format!("the {} did not answer within {PATIENCE:?}", self.name))),
        };
        match answer {
            Answer::Yes => Ok(true),
            Answer::No => Ok(false),
            Answer::Busy(text) => Err(Trouble::Busy(text)),
            Answer::Refused(code, text) => Err(Trouble::Refused { code, text }),
        }
    }

    /// Sends a request, and reads the answer until the company hangs up.
    async fn exchange(&self, request: &Request) -> anyhow::Result<Answer> {
        let mut stream = UnixStream::connect(&self.socket).await?;
        stream.write_all(&serde_json::to_vec(request)?).await?;
        stream.shutdown().await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        anyhow::ensure!(!answer.is_empty(), "it hung up");
        Ok(serde_json::from_slice(&answer)?)
    }
}
