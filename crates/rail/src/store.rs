//! The flag for object storage, and the exit codes of its errors.

use clap::{Args, ValueEnum};
use ticketrail_archive::{Credentials, Error, Location, Store};

use crate::exit::{Exit, Failure};

/// How to get into a store.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct Access {
    /// Where the credentials for an s3:// URL come from
    #[arg(long = "credentials", id = "store_credentials", value_enum, default_value_t = Source::Env, value_name = "SOURCE")]
    source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Source {
    /// The AWS_* variables, or a profile in ~/.aws
    Env,
    /// The metadata service of this machine
    Instance,
}

impl Access {
    pub(crate) fn open(self, location: &Location) -> Result<Store, Error> {
        let credentials = match self.source {
            Source::Env => Credentials::Environment,
            Source::Instance => Credentials::Instance,
        };
        Store::open(location, credentials)
    }
}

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
