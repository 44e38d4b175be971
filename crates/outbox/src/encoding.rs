//! Text in a database of any encoding.
//!
//! PostgreSQL ends a whole statement at the first byte that it cannot give out as UTF-8. So text is read as `bytea`, and checked
//! row by row.

use std::fmt::Write as _;

use tokio_postgres::error::SqlState;

use crate::Error;

/// The encoding of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    /// `SQL_ASCII`: it stores whatever bytes it is given.
    Bytes,
    /// One that is converted, such as `LATIN1`. Some of its bytes may stand for no character.
    Other,
}

impl Encoding {
    pub(crate) fn named(name: &str) -> Self {
        match name {
            "UTF8" => Encoding::Utf8,
            "SQL_ASCII" => Encoding::Bytes,
            _ => Encoding::Other,
        }
    }

    /// SQL for the bytes of a text as they are stored. It never fails.
    pub(crate) fn stored(self, text: &str) -> String {
        match self {
            Encoding::Utf8 => format!("textsend({text})"),
            Encoding::Bytes | Encoding::Other => format!("convert_to({text}, 'SQL_ASCII')"),
        }
    }

    /// SQL for the bytes of a text, converted to UTF-8 if the database knows how. See [`untranslatable`].
    pub(crate) fn converted(self, text: &str) -> String {
        match self {
            Encoding::Utf8 | Encoding::Bytes => self.stored(text),
            Encoding::Other => format!("textsend({text})"),
        }
    }

    /// A text of ours in characters that the database has.
    pub(crate) fn storable(self, text: &str) -> String {
        escaped(text, |c| c == '\0' || (self == Encoding::Other && !c.is_ascii()))
    }
}

/// What PostgreSQL says, if the error is about a character that it cannot convert.
pub(crate) fn untranslatable(error: &Error) -> Option<&str> {
    let Error::Database(error) = error else { return None };
    let codes = [SqlState::UNTRANSLATABLE_CHARACTER, SqlState::CHARACTER_NOT_IN_REPERTOIRE];
    error.as_db_error().filter(|error| codes.contains(error.code())).map(|error| error.message())
}

/// Any bytes as one line for people.
pub(crate) fn shown(bytes: &[u8]) -> String {
    escaped(&String::from_utf8_lossy(bytes), char::is_control)
}

fn escaped(text: &str, needs_it: impl Fn(char) -> bool) -> String {
    text.chars().fold(String::new(), |mut all, c| {
        // Writing to a string cannot fail.
        let _ = if needs_it(c) { write!(all, "{}", c.escape_default()) } else { all.write_char(c) };
        all
    })
}
