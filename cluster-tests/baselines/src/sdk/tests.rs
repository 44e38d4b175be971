//! A small crate, read by the real rustdoc.

use std::process::Command;

use super::*;
use crate::program::Ran;
use crate::source::{read, write};

const CRATE: &str = "
mod private {
    #[derive(Clone)]
    pub struct Position { pub index: u64 }
    #[non_exhaustive]
    pub struct Stats { pub ready: u64 }
    pub enum When { Now, After(u32) }
    #[non_exhaustive]
    pub enum Reason { Full, Closed }
    pub struct Queue { name: String }
    impl Queue {
        pub async fn send(&self, body: impl Into<String>, when: When) -> Result<Position, Reason> { loop {} }
    }
    pub trait Inbox { fn get(&self) -> u8; }
}
#[doc(hidden)]
pub fn internal() {}
pub use private::{Inbox, Position, Queue, Reason, Stats, When};
";

#[test]
fn the_items_are_listed_with_their_signatures_and_traits() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    write(&folder.path().join("sdk.rs"), CRATE)?;
    let mut rustdoc = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/rustdoc-json"));
    rustdoc
        .args(["--edition", "2024", "--crate-name", "ticketrail_client", "--test"])
        .arg(folder.path().join("sdk.rs"));
    let ran = Ran::of(rustdoc.env("TICKETRAIL_TEST_RUSTDOC_JSON", folder.path()))?;
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let listed = items(&serde_json::from_str(&read(&folder.path().join("ticketrail_client.json"))?)?)?.text();
    for line in [
        "Inbox = trait() that needs [get]",
        "Position = struct of index",
        "Position: Clone",
        "Queue = non-exhaustive struct",
        "Queue: Sync",
        "Queue::send = async fn(self: &Queue, impl Into<String>, When) -> Result<Position, Reason>",
        "Reason = non-exhaustive enum",
        "Reason::Closed = variant",
        "Stats.ready = u64",
        "When = enum of After, Now",
    ] {
        assert!(listed.lines().any(|other| other == line), "`{line}` is not in:\n{listed}");
    }
    for private in ["internal", "private", "Queue.name"] {
        assert!(!listed.contains(private), "`{private}` is in:\n{listed}");
    }
    Ok(())
}
