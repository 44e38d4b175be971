//! The exit codes of the archive's errors.

use ticketrail_archive::Error;

use super::{Exit, Failure};

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let what = error.to_string();
        match error {
            Error::Cluster(error) => error.into(),
            Error::Config(_) => Failure::plain(Exit::Usage, what),
            Error::Store(_) => {
                Failure::new(Exit::Unavailable, what, "check the URL; for S3, also AWS_ENDPOINT_URL and AWS_REGION")
            }
            Error::Denied(_) => {
                Failure::new(Exit::Denied, what, "check the credentials, and what the bucket's policy allows them")
            }
            Error::NotFound(_) => Failure::plain(Exit::NotFound, what),
            Error::Conflict(_) | Error::Diverged(_) | Error::OtherCluster(_) => Failure::plain(Exit::Conflict, what),
            Error::TooNew(_) => {
                Failure::new(Exit::Failed, what, "use the version of rail that made it, or a later one")
            }
            Error::Gap(_) | Error::Damaged(_) | Error::Disk(_) => Failure::plain(Exit::Failed, what),
            _ => Failure::plain(Exit::Failed, what),
        }
    }
}
