//! What stays only for programs that were written against a release. Nothing here gets a new feature.

#![allow(deprecated, reason = "this is where they are defined")]

mod calls;
mod names;
mod types;

pub use self::names::{DeadReason, Output, Target};
pub use self::types::{NamespaceInfo, QueueInfo, QueuePage, QueueSettings, QueueStats};
