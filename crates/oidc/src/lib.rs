//! OpenID Connect, for the server, the console and `rail`.
//!
//! - [`Issuer`]: an identity provider, as the access file names it;
//! - [`Keyring`]: fetches and keeps the providers' keys, and verifies tokens with them;
//! - [`Flow`]: signs a person in, in a browser or on a device, and renews the token.
//!
//! No error repeats a part of a token.

mod client;
mod discovery;
mod flow;
mod http;
mod issuer;
mod keyring;
mod keys;
mod lock_out;
mod provider;
mod registration;
mod token;

pub use self::client::OtherClient;
pub use self::flow::{Authorization, DeviceCode, Flow, Tokens};
pub use self::issuer::Issuer;
pub use self::keyring::Keyring;
pub use self::lock_out::Subject;
pub use self::provider::KeyFetches;
pub use self::registration::{CliClient, ConsoleClient};
pub use self::token::{
    Claims, Expiry, GRACE, Invalid, TOKEN_BYTES, Verified, claim_names, claimed, is_jwt, unverified_claims,
};

/// Why a request to a provider has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The provider gave no usable answer. A later attempt may work.
    #[error("{0}")]
    Unavailable(String),
    /// The provider said no.
    #[error("{0}")]
    Refused(String),
    /// A setting or a file is wrong.
    #[error("{0}")]
    Config(String),
}
