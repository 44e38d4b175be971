//! The tests of the state machine. They are one program, so that the model and the harness are compiled once.
//! `cargo test -p ticketrail-core golden::` runs the tests of one module.

// Tests.
mod admission;
mod audit;
mod bounded;
mod dedup;
mod fair;
mod first_release;
mod golden;
mod group_due;
mod keys;
mod laws;
mod lockers;
mod long_lists;
mod lost_tail;
mod partners;
mod reports;
mod restore;
mod retention;
mod saga_events;
mod sagas;
mod seals;
mod situations;
mod undelivered;

// What the tests share.
mod coverage;
#[path = "language/dice.rs"]
mod dice;
mod finds;
mod group_order;
mod harness;
mod model;
#[cfg(feature = "planted")]
mod planting;
mod story;
mod tombstones;
mod transcript;
mod words;
