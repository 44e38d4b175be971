//! The rules of a queue that are numbers alone: no queue, no message, no log. Both reference models go by them, the fast one
//! that judges histories ([`model`](crate::model)) and the one that explains to the last field what `core` answers (in
//! `core`'s tests). So a rule is written down once for the tests, and once more in the product, which shares nothing with it.
//! ADR 0036 says why there are two models.
//!
//! - [`clock`]: how cluster time and the lease clock move; [`rate`]: how fast a queue's workers are;
//! - [`bounds`]: what a queue refuses to take, and when to try again;
//! - [`failure`]: what becomes of a message after a failed attempt;
//! - [`limits`]: what settings and requests may ask for;
//! - [`sessions`]: what becomes of a request that comes again.

pub mod bounds;
pub mod clock;
pub mod failure;
pub mod limits;
pub mod rate;
pub mod sessions;
