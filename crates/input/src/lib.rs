//! The one way in for what people save and type. Flags, files and settings all come through here, so they mean the same.
//!
//! - [`duration`], [`size`], [`time`]: values;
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

pub use duration::duration;
pub use json::Json;
pub use lines::{Line, Lines};
pub use mistake::{Mistake, nearest, quoted};
pub use read::{ReadError, read, read_file, secret_file_name};
pub use size::{size, size_text};
pub use strsim::levenshtein as distance;
pub use time::{time, zoned_time};
