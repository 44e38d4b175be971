//! The clients of one store. Retries and checksums are settings of a client, so a bucket can need several.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

/// Retries of one request, and their time. They are few: an archiver tries again by itself, and a person wants to see the error.
const RETRIES: (usize, Duration) = (4, Duration::from_secs(10));
/// The same within a backup, which has to start over if a single request fails.
const PATIENT_RETRIES: (usize, Duration) = (100, Duration::from_secs(60));

type Client = Arc<dyn ObjectStore>;

pub(super) struct Clients {
    plain: Client,
    /// `None`: the store is no bucket.
    builder: Option<AmazonS3Builder>,
    /// The bucket's server, unless it is the default.
    pub(super) endpoint: Option<String>,
    /// By patience and by checksums.
    built: [[OnceLock<Option<Client>>; 2]; 2],
    /// A bucket with Object Lock demands checksums, and not every S3 server accepts them. So they are sent on demand.
    sends_checksums: AtomicBool,
}

fn retry(is_patient: bool) -> RetryConfig {
    let (max_retries, retry_timeout) = if is_patient { PATIENT_RETRIES } else { RETRIES };
    RetryConfig { backoff: BackoffConfig::default(), max_retries, retry_timeout }
}

impl Clients {
    pub(super) fn only(plain: Client) -> Self {
        Self {
            plain,
            builder: None,
            endpoint: None,
            built: Default::default(),
            sends_checksums: AtomicBool::new(false),
        }
    }

    pub(super) fn of_bucket(builder: AmazonS3Builder, endpoint: Option<String>) -> object_store::Result<Self> {
        let plain = builder.clone().with_retry(retry(false)).build()?;
        let builder = Some(builder.with_credentials(plain.credentials().clone()));
        Ok(Self { builder, endpoint, ..Self::only(Arc::new(plain)) })
    }

    pub(super) fn get(&self, is_patient: bool) -> &Client {
        let sends_checksums = self.sends_checksums.load(Ordering::Relaxed);
        let build = || -> Option<Client> {
            let builder = self.builder.clone().filter(|_| is_patient || sends_checksums)?.with_retry(retry(is_patient));
            let builder = if sends_checksums { builder.with_checksum_algorithm(Checksum::SHA256) } else { builder };
            // All other settings have been accepted before.
            Some(Arc::new(builder.build().ok()?))
        };
        let built = self.built[usize::from(is_patient)][usize::from(sends_checksums)].get_or_init(build);
        built.as_ref().unwrap_or(&self.plain)
    }

    /// Turns checksums on if `error` asks for them, and returns whether it does. Amazon has no error code for this.
    pub(super) fn adapt_to(&self, error: &object_store::Error) -> bool {
        let text = super::cause(error).to_ascii_lowercase();
        let asks = ["content-md5", "x-amz-checksum"].iter().any(|header| text.contains(header));
        self.sends_checksums.fetch_or(asks, Ordering::Relaxed);
        asks
    }
}

/// The builder would show its keys.
impl fmt::Debug for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.plain, f)
    }
}
