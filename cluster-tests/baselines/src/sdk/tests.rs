//! A small crate and changes to it, each read by the real rustdoc.

use std::process::Command;

use super::*;
use crate::facts::told;
use crate::program::Ran;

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
pub use private::{Inbox, Position, Queue, Reason, Stats, When};
";

fn sdk(source: &str) -> Sdk {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("sdk.rs"), source).expect("a file");
    let mut rustdoc = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/rustdoc-json"));
    rustdoc.args(["--edition", "2024", "--test"]).arg(folder.path().join("sdk.rs"));
    Ran::of(rustdoc.env("TICKETRAIL_TEST_RUSTDOC_JSON", folder.path())).and_then(Ran::ok).expect("documented");
    let json = crate::read(&folder.path().join("sdk.json")).expect("a file");
    Sdk::read(&serde_json::from_str(&json).expect("JSON")).expect("understood")
}

fn changed(changes: &[(&str, &str)]) -> Sdk {
    sdk(&changes.iter().fold(CRATE.to_owned(), |source, (from, to)| {
        assert!(source.contains(from), "{from}");
        source.replace(from, to)
    }))
}

#[test]
fn each_break_is_named() {
    let today = changed(&[
        ("#[derive(Clone)]", ""),
        ("pub index: u64", "pub index: u64, pub term: u64"),
        ("pub ready: u64", "pub ready: u32"),
        ("After(u32)", "After(u32), Never"),
        ("Full, Closed", "Full"),
        ("name: String", "name: std::cell::Cell<u8>"),
        ("impl Into<String>", "String"),
        ("-> u8;", "-> u8; fn put(&self);"),
    ]);
    let expected = [
        "`Inbox` was `trait() that needs [get]`, but is `trait() that needs [get, put]`",
        "`Position` was `struct of index`, but is `struct of index, term`",
        "`Position: Clone` is gone",
        "`Queue: Sync` is gone",
        "`Queue::send` was `async fn(self: &Queue, impl Into<String>, When) -> Result<Position, Reason>`, \
         but is `async fn(self: &Queue, String, When) -> Result<Position, Reason>`",
        "`Reason::Closed` is gone; it was `variant`",
        "`Stats.ready` was `u64`, but is `u32`",
        "`When` was `enum of After, Now`, but is `enum of After, Never, Now`",
    ];
    assert_eq!(told(&today.breaches(&sdk(CRATE).promised)), expected);
}

#[test]
fn additions_and_hidden_aliases_pass() {
    let today = changed(&[
        ("pub ready: u64", "pub ready: u64, pub leased: u64"),
        ("-> u8;", "-> u8; fn put(&self) {}"),
        ("body:", "content:"),
        ("Position", "Place"),
        ("pub use", "#[doc(hidden)] #[deprecated] pub type Position = Place; pub use"),
        (
            "Full, Closed }",
            "QueueFull, Closed } impl Reason { #[doc(hidden)] pub const Full: Self = Self::QueueFull; }",
        ),
    ]);
    assert_eq!(told(&today.breaches(&sdk(CRATE).promised)), [""; 0]);
    assert_eq!(today.promised.get("Position"), None);
}

#[test]
fn a_new_type_must_be_able_to_grow() {
    let new = "pub struct Closed { pub a: u8 } #[non_exhaustive] pub enum Open { A } pub struct Opaque(u8); pub use";
    let lines = changed(&[("pub use", new)]).new_exhaustive_types(&sdk(CRATE).promised);
    assert_eq!(lines, ["sdk: expected the new type `Closed` to be #[non_exhaustive]"]);
}
