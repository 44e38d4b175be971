//! Why there is no connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::AsyncWrite;
use tokio_postgres::{Config, NoTls};

/// Why there is no connection. No text has a password in it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A parameter, or a file that it names, is wrong or is not supported. Trying again is in vain.
    #[error("expected {expected}, but got {got}")]
    Invalid {
        /// What was expected.
        expected: &'static str,
        /// What is there, and where.
        got: String,
    },
    /// No host answered in time.
    #[error("expected an answer from PostgreSQL within {seconds} s, but there was none")]
    Silence {
        /// How long each one had.
        seconds: u64,
    },
    /// A server refused the connection, or none could be reached.
    #[error(transparent)]
    Failed(tokio_postgres::Error),
}

impl Error {
    pub(crate) fn invalid(expected: &'static str, got: impl Into<String>) -> Self {
        Error::Invalid { expected, got: got.into() }
    }

    /// A failure with a text of our own. Callers know every failure to connect as an error of the driver, which has no
    /// constructor: so the driver is given a stream that fails with the text.
    pub(crate) async fn failed(text: String) -> Self {
        let stream = tokio::io::join(tokio::io::empty(), Failing(text.clone()));
        match Config::new().user("nobody").connect_raw(stream, NoTls).await {
            Err(error) => Error::Failed(error),
            Ok(_) => Error::invalid("a connection", text),
        }
    }
}

struct Failing(String);

impl AsyncWrite for Failing {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Err(io::Error::other(self.0.clone())))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The causes of an error of the driver, without its own words, which name only a kind such as "db error".
pub(crate) fn cause(error: &tokio_postgres::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
