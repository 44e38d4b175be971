//! Sagas: business transactions of several steps. If a step fails, the steps before it are undone.
//!
//! - [`Saga`]: starts sagas of one definition, shows them, waits for them, and changes them;
//! - [`Definition`], [`Step`]: which queue does each step, and which one undoes it;
//! - [`Migration`]: moves running sagas to another version of their definition;
//! - [`Participant`]: a worker that carries out steps and undoes them, each at most once;
//! - [`Inbox`]: what a participant remembers of its calls: [`MemoryInbox`], [`FileInbox`], and `PostgresInbox` with the
//!   feature `postgres`.
//!
//! ```no_run
//! use std::time::Duration;
//! use ticketrail_client::Client;
//! use ticketrail_client::saga::{Definition, Step};
//!
//! # async fn example() -> Result<(), ticketrail_client::Error> {
//! let client = Client::builder().connect()?;
//! let order = Definition::new("order")
//!     .deadline(Duration::from_secs(900))
//!     .step(Step::queue("reserve-stock", "stock.reserve").undo("stock.release"))
//!     .step(Step::queue("authorise-payment", "payment.authorise").undo("payment.void"))
//!     .step(Step::instant("confirm").pivot().status("CONFIRMED"));
//! client.admin().put_saga_definition(order).await?;
//!
//! let orders = client.saga("order");
//! orders.start("o-7001", &["espresso", "flat white"]).await?;
//! match orders.wait("o-7001").timeout(Duration::from_secs(20)).await? {
//!     Some(saga) => println!("{}", saga.status),
//!     None => println!("we will tell you by mail"),
//! }
//! # Ok(())
//! # }
//! ```

mod call;
mod change;
mod contract;
mod counts;
mod definition;
mod definitions;
pub mod inbox;
mod info;
mod items;
mod list;
mod migration;
mod owner;
mod participant;
mod preview;
mod start;
mod step_status;
mod unreached;
mod wait;

use ticketrail_proto::v1;

pub use self::call::Call;
pub use self::change::{CancelCall, Cancelled, CompleteCall, Completed, RetryCall, SagaPart, SagaPartResult};
pub use self::counts::SagaCounts;
pub use self::definition::{Definition, Events, Review, Step};
pub use self::definitions::{DefinitionInfo, StoredDefinition};
#[cfg(feature = "postgres")]
pub use self::inbox::postgres::{PostgresInbox, Transaction};
pub use self::inbox::{FileInbox, Inbox, MemoryInbox};
pub use self::info::{GetCall, Phase, SagaEvent, SagaFailure, SagaInfo, SearchGap};
pub use self::items::{Item, ItemPage, ItemsCall};
pub use self::list::{ListCall, SagaPage};
pub use self::migration::{Migration, MigrationAnnounced, MigrationCause, MigrationOutcome, MissedUndo, SagaMigration};
pub(crate) use self::owner::SagaTimes;
pub use self::participant::Participant;
pub use self::preview::StepPreview;
pub use self::start::{StartCall, Started};
pub use self::step_status::{ItemProgress, PastAttempts, StepState, StepStatus};
#[doc(hidden)]
pub use self::unreached::Unreached;
pub use self::wait::WaitCall;
use crate::Client;

/// The sagas of one definition. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct Saga {
    client: Client,
    definition: String,
    shadow: bool,
}

impl Saga {
    pub(crate) fn new(client: Client, definition: String) -> Self {
        Self { client, definition, shadow: false }
    }

    /// The name of the definition.
    pub fn definition(&self) -> &str {
        &self.definition
    }

    /// The shadows of this definition. A shadow sends and publishes nothing; each of its steps waits for
    /// [`Saga::complete`]. With shadows, you can compare a saga with the code that does the work until now. They have ids of
    /// their own.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let rehearsal = client.saga("order").shadow();
    /// rehearsal.start("o-7001", "espresso").await?;
    /// rehearsal.complete("o-7001", "reserve-stock").reason("done by the old checkout").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn shadow(&self) -> Saga {
        Saga { shadow: true, ..self.clone() }
    }

    fn key(&self, id: impl Into<String>) -> v1::SagaKey {
        let namespace = self.client.namespace().to_owned();
        v1::SagaKey { namespace, definition: self.definition.clone(), id: id.into() }
    }
}

/// The identity of a saga.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SagaKey {
    /// The namespace.
    pub namespace: String,
    /// The name of the definition.
    pub definition: String,
    /// The id that the caller of [`Saga::start`] gave it.
    pub id: String,
}

impl SagaKey {
    /// A key of one of its steps in an inbox. `kind` says which.
    fn of_step(&self, step: &str, kind: &str) -> String {
        let Self { namespace, definition, id } = self;
        format!("{namespace}|{definition}|{step}|{kind}|{id}")
    }

    pub(crate) fn from_wire(key: Option<v1::SagaKey>) -> Self {
        let v1::SagaKey { namespace, definition, id } = key.unwrap_or_default();
        Self { namespace, definition, id }
    }
}

/// The step of a saga that a worker carries out or undoes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SagaDelivery {
    /// The saga.
    pub saga: SagaKey,
    /// The name of the step; `reserve[3]` for the step of an item.
    pub step: String,
    /// Whether the step is to be undone.
    pub undo: bool,
    /// The same for each attempt, and different for a step and its undo: pass it to a system that recognises repeats.
    pub idempotency_key: String,
    /// The outputs of the steps before this one, by step. With an undo, also that of the step itself. Steps without an output
    /// are left out.
    pub outputs: std::collections::BTreeMap<String, bytes::Bytes>,
}

impl SagaDelivery {
    /// In an undo: the idempotency key of the step that is undone, to find out what it did. In a step: its own.
    pub fn forward_key(&self) -> String {
        self.key("do")
    }

    /// The index of the item, if this is an inner step of a [`Step::each`]. The message's body is then the item.
    pub fn item_index(&self) -> Option<u32> {
        item_index(&self.step)
    }

    pub(crate) fn key(&self, direction: &str) -> String {
        self.saga.of_step(&self.step, direction)
    }

    pub(crate) fn from_wire(work: v1::SagaDelivery) -> Self {
        let v1::SagaDelivery { saga, step, undo, idempotency_key, outputs, .. } = work;
        Self { saga: SagaKey::from_wire(saga), step, undo, idempotency_key, outputs }
    }
}

/// The index in the name of an item's step. No other name has brackets.
fn item_index(step: &str) -> Option<u32> {
    step.strip_suffix(']')?.rsplit_once('[')?.1.parse().ok()
}
