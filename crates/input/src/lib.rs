//! The one way in for what people save and type. Flags, files and settings all come through here, so they mean the same.
//!
//! - [`duration`], [`delay`], [`size`], [`time`]: values;
//! - [`read`]: a whole input, up to one of the [`limits`]; [`Lines`]: an input of any length, line by line;
//! - [`text`]: encodings and line ends; [`pem`]: certificates and keys; [`document`]: TOML, YAML and JSON;
//! - [`Json`]: a value as it is written.
//!
//! An error says what was expected and what came, in the user's words. It quotes nothing that may be a secret.

pub mod document;
mod duration;
mod json;
pub mod limits;
mod lines;
mod mistake;
pub mod pem;
mod read;
mod size;
pub mod text;
mod time;

pub use duration::{delay, duration, duration_text, has_months_or_years};
pub use json::Json;
pub use lines::{Line, Lines};
pub use mistake::{Mistake, nearest, quoted};
pub use read::{ReadError, read, read_file, secret_file_name};
pub use size::{size, size_text};
pub use strsim::levenshtein as distance;
pub use time::{time, zoned_time};

/// The word that turns something off. An empty value does not: an unset variable in a script or a template leaves one.
pub const NONE: &str = "none";

/// What to do about an empty value.
pub const FILL_OR_OMIT: &str = "give it a value, or leave it out";
/// The same where [`NONE`] is accepted.
pub const FILL_OR_NONE: &str = "give it a value, or write none to turn it off";
