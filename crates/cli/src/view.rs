//! How messages and deliveries are printed.

pub mod delivery;
pub mod hold;
pub mod message;

use crate::output::short;

/// Milliseconds as text for people; `-` if there is no value.
pub fn ms(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| short(std::time::Duration::from_millis(value)))
}
