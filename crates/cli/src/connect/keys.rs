//! Lets a command that `rail work` has started wait until the servers have its token's key.
//!
//! When a provider changes its keys, the worker goes on with its previous token. A new process has only the new one, and its failure
//! would run the message again.

use std::sync::Once;
use std::time::Duration;

use ticketrail_client::{Client, Error, RetryPolicy};
use ticketrail_oidc::{GRACE, Invalid, is_jwt};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::{Connection, replaceable};
use crate::{login, output};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_AGAIN: Duration = Duration::from_secs(1);
/// A backoff far beyond the timeout, so that a probe makes one attempt. The error of a later attempt would hide the cause.
const NO_RETRY: Duration = Duration::from_secs(1 << 30);

/// Blocks, once in a process. The command's own call reports any other error.
pub(super) fn await_in_handler(connection: &Connection) {
    static AWAITED: Once = Once::new();
    AWAITED.call_once(|| {
        let policy = RetryPolicy {
            timeout: connection.timeout.min(PROBE_TIMEOUT),
            backoff_base: NO_RETRY,
            backoff_cap: NO_RETRY,
            ..RetryPolicy::default()
        };
        if std::env::var_os("RAIL_MESSAGE_ID").is_some()
            && has_renewed_jwt(connection)
            && let Ok(runtime) = Handle::try_current()
            && let Ok(client) = connection.builder().and_then(|builder| builder.retry(policy).connect())
        {
            tokio::task::block_in_place(|| runtime.block_on(await_key(&client, connection.addresses.len())));
        }
    });
}

fn has_renewed_jwt(connection: &Connection) -> bool {
    if !connection.has_own_credentials() {
        return login::token_source(&connection.addresses).is_some();
    }
    let token = connection.credentials().ok().and_then(|credentials| credentials.token);
    token.is_some_and(|token| is_jwt(token.trim().as_bytes()) && replaceable(&connection.token_file).is_some())
}

fn lacks_key(error: &Error) -> bool {
    Invalid::names_missing_key(&error.to_string())
}

/// Asks up to `nodes` nodes, until one judges the token. An error: that node lacks the key, or none has answered.
async fn probe(client: &Client, nodes: usize) -> Option<Error> {
    let mut unanswered = None;
    for _ in 0..nodes {
        match client.admin().cluster().await {
            Err(error) if lacks_key(&error) => return Some(error),
            Err(error @ Error::Unavailable { .. }) => unanswered = Some(error),
            Ok(_) | Err(_) => return None,
        }
    }
    unanswered
}

async fn await_key(client: &Client, nodes: usize) {
    let Some(error) = probe(client, nodes).await.filter(lacks_key) else { return };
    output::say(format_args!("warning: waiting for the identity provider's key: {error}"));
    let waiting = async {
        while probe(client, nodes).await.is_some() {
            sleep(PROBE_AGAIN).await;
        }
    };
    // After that, the worker's previous token may no longer keep the lease.
    let _ = timeout(GRACE, waiting).await;
}
