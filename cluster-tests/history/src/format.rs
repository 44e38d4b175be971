//! The format of a run's directory. Field names are short, for there are tens of millions of lines:
//!
//! - `history.jsonl`: an [`Event`] a line, what clients asked and were told;
//! - `nemesis.jsonl`: a [`NemesisLine`] a line, the faults and the proof that they took effect;
//! - `audit.jsonl`: an [`AuditLine`] for each request that one node has applied, in their order;
//! - `chain-<node>.jsonl`: a [`ChainLine`] now and then, the rolling hash of a node's log and writes;
//! - `meta.json`: a [`Meta`].
//!
//! Times named `t` are nanoseconds of the recorder's clock since the run's begin. Times named `ts`, `at` and `due` are
//! cluster time in milliseconds since the Unix epoch, and those of a lease are milliseconds on the lease clock.

mod audit;
mod call;
mod event;
mod keys;
mod meta;
mod names;
mod nemesis;
mod reply;
mod settings;

pub use audit::{Applied, AuditLine, ChainLine, Command, ExpiredLease, Grant, Planned, TakenOut};
pub use call::{Call, EnqueuePart, Kind, More, NewMessage, NewTime, Output, Settle, Target, Verdict};
pub use event::{Event, Op, What};
pub use keys::{BY_GROUP, BY_HEADER, KEY_HEADER, KeyLimit, KeyRule, KeyStats, RuleChange};
pub use meta::{Expect, Meta};
pub use names::{Hash, MessageId, NameError, Position, QueueName, Rid, Token, body, fingerprint};
pub use nemesis::{NemesisLine, Phase};
pub use reply::{
    Answer, CancelOutcome, DeadLetter, Delivery, Done, EnqueueOutcome, First, Info, MessageState, Refusal, Reply,
    SettleOutcome, Stats, Taken, TimeOutcome,
};
pub use settings::{OnGroup, Remains, Settings};
