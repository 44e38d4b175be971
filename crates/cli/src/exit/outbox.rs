//! The exit codes of the outbox's errors.

use ticketrail_outbox::Error;

use super::{Exit, Failure};

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let what = error.to_string();
        match error {
            Error::Client(error) => error.into(),
            Error::Database(_) | Error::Silence { .. } => Failure::plain(Exit::Unavailable, what),
            Error::NotInstalled => Failure::plain(Exit::NotFound, what),
            Error::Denied { .. } => Failure::plain(Exit::Denied, what),
            Error::Config { .. } => Failure::plain(Exit::Usage, what),
            Error::Foreign { .. } | Error::Elsewhere { .. } | Error::AtWork { .. } | Error::Shards { .. } => {
                Failure::plain(Exit::Conflict, what)
            }
            Error::ForeignNote { .. } => Failure::new(Exit::Conflict, what, "give another name with --singleton"),
        }
    }
}
