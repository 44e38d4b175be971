//! The tests of JSON and of conditions. What they pin is part of the replicated format: replicas of two versions must accept
//! the same texts, decide alike, and store the same errors.

// Tests.
mod conditions;
mod fuzz;
mod json;
mod laws;
mod paths;
mod printed_times;

// What the tests share.
mod data;
mod dice;
mod known;
