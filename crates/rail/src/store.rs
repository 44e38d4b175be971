//! The flag for object storage.

use clap::{Args, ValueEnum};
use ticketrail_archive::{Credentials, Error, Location, Store};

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
