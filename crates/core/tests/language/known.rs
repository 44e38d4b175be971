//! The facts of a saga, for tests.

use std::rc::Rc;

use bytes::Bytes;
use ticketrail_core::condition::{Facts, Flag, Root, Undecided};
use ticketrail_core::json::{Document, JsonError};

pub(crate) fn parse(text: impl AsRef<[u8]>) -> Result<Document, JsonError> {
    Document::parse(Bytes::copy_from_slice(text.as_ref()))
}

/// A saga with this input. The names of its steps say what became of them.
pub(crate) struct Known<'a>(pub &'a str);

impl Facts for Known<'_> {
    fn document(&mut self, root: &Root) -> Result<Option<Rc<Document>>, Undecided> {
        let text = match root {
            Root::Input => self.0,
            Root::Item => r#"{"sku": "tea", "gift": true}"#,
            Root::Output(step) => match &**step {
                "open" => return Err(Undecided::NotKnown),
                "wordy" => return Err(Undecided::Error("é".repeat(500))),
                "silent" => return Ok(None),
                "binary" => "\u{1}",
                _ => r#"{"risk": "high"}"#,
            },
        };
        parse(text).map(|document| Some(Rc::new(document))).map_err(|error| Undecided::Error(error.to_string()))
    }

    fn flag(&mut self, step: &str, flag: Flag) -> Result<bool, Undecided> {
        match step {
            "open" => Err(Undecided::NotKnown),
            "lost" => Err(Undecided::Error("it is in doubt".to_owned())),
            "skipped" => Ok(flag == Flag::Skipped),
            "failed" => Ok(flag == Flag::Failed),
            _ => Ok(flag == Flag::Done),
        }
    }
}
