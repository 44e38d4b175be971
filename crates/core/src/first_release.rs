//! All that is kept for the first release, commit f353e50a (ADR 0045).
//!
//! Its entries have format 1, and so have many of 0.1.0, but the two releases apply them by different rules.
//!
//! - [`mark`] tells the entries apart;
//! - `rules` applies those of the first release as it did itself, write for write;
//! - `leftovers` goes on with what only the first release has put into a state.

pub(crate) mod leftovers;
pub mod mark;
pub(crate) mod rules;
