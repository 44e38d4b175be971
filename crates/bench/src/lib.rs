//! The load of `rail bench` and of `cargo xtask bench peers`. It is the same for every broker.
//!
//! - [`Load`] runs any [`Producer`]s and [`Consumer`]s; [`sdk`] has those of Ticketrail;
//! - [`Measured`] counts messages and their latencies;
//! - [`body`] makes a body that tells its [`age`].

mod load;
mod measured;
pub mod sdk;

pub use load::{Answer, Consumer, Figures, Load, Producer, WAIT};
pub use measured::{Measured, age, body};
