//! An empty string is refused where it would turn something off. It usually comes from a variable that is not set.

use crate::Error;

/// Refuses an empty `value`. `name` is what it stands for, such as "a token".
pub(crate) fn refuse(name: &'static str, value: &str) -> Result<(), Error> {
    if value.is_empty() { Err(error(name)) } else { Ok(()) }
}

fn error(expected: &'static str) -> Error {
    Error::Config { expected, got: "an empty string".to_owned() }
}

/// The first field of a builder that was given an empty string. The call that sends it fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GivenEmpty(Option<&'static str>);

impl GivenEmpty {
    /// Returns `value`, and records `name` if that is empty.
    pub(crate) fn note(&mut self, name: &'static str, value: String) -> String {
        self.0 = self.0.or(value.is_empty().then_some(name));
        value
    }

    pub(crate) fn check(self) -> Result<(), Error> {
        self.0.map(error).map_or(Ok(()), Err)
    }
}
