//! Where the singleton of `TICKETRAIL_FENCE` is. `rail singleton run` tells its command, which may work in another namespace or cluster.
//!
//! Another cluster id does not prove that it is another cluster: a restore changes the id, and any address may lead to the result. So a
//! cluster is exempt from the fence only if the singleton's own cluster still serves. The command asks `rail singleton run` about that,
//! since its own credentials may be those of the other cluster.

use std::future::pending;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use ticketrail_client::{Client, Fence};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use crate::connect::{self, Connection};
use crate::output;

/// The environment variable. Its value is the fence, the namespace, the cluster id, the socket and the addresses, separated by spaces.
pub const VARIABLE: &str = "TICKETRAIL_FENCE_HOME";

/// Stands for a cluster id that is not known. Every cluster then checks the fence.
const NO_ID: &str = "-";
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Tells a command where its singleton is, and which cluster serves there at the moment.
#[derive(Debug)]
pub struct Home<'a> {
    client: &'a Client,
    connection: &'a Connection,
    cluster_id: Option<String>,
    socket: String,
    listener: Option<UnixListener>,
}

impl<'a> Home<'a> {
    /// For a singleton that `client` has just acquired. Waits at most `within` for the cluster's id.
    pub async fn new(client: &'a Client, connection: &'a Connection, within: Duration) -> Self {
        let cluster = timeout(within, client.admin().cluster()).await.ok().and_then(Result::ok);
        let socket = format!("ticketrail-fence-{:016x}", RandomState::new().hash_one(()));
        // Without it, the command can still work in the singleton's own cluster.
        let listener = UnixListener::bind(abstract_path(&socket)).ok();
        Self { client, connection, cluster_id: cluster.map(|cluster| cluster.cluster_id), socket, listener }
    }

    /// The value of [`VARIABLE`]. `fence` is written as for `--fence`.
    pub fn value(&self, fence: &str) -> String {
        let Connection { namespace, addresses, .. } = self.connection;
        let cluster_id = self.cluster_id.as_deref().unwrap_or(NO_ID);
        format!("{fence} {namespace} {cluster_id} {} {}", self.socket, addresses.join(","))
    }

    /// Gives each caller on the socket the id of the cluster that serves now, or nothing.
    pub async fn answer(&self) -> ! {
        let Some(listener) = &self.listener else { pending().await };
        loop {
            let Ok((mut caller, _)) = listener.accept().await else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            if let Ok(Some(cluster_id)) = timeout(self.connection.timeout, self.serving_cluster()).await {
                let _ = caller.write_all(cluster_id.as_bytes()).await;
            }
        }
    }

    async fn serving_cluster(&self) -> Option<String> {
        loop {
            let cluster = self.client.admin().cluster().await.ok()?;
            // A node without a leader may be all that is left of a cluster that was restored elsewhere.
            if cluster.leader_id.is_some() {
                return Some(cluster.cluster_id);
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// A socket in Linux's abstract namespace needs no writable directory, and leaves nothing behind.
fn abstract_path(socket: &str) -> String {
    format!("\0{socket}")
}

/// Gives `client` the fence. Unless the environment says otherwise, its singleton is in the client's namespace.
pub(crate) fn fenced(client: &Client, connection: &Connection, fence: &Fence) -> Client {
    let home = std::env::var(VARIABLE).unwrap_or_default();
    match home.splitn(5, ' ').collect::<Vec<_>>()[..] {
        [of, namespace, cluster_id, socket, addresses] if connect::fence(of).as_ref() == Ok(fence) => {
            let is_home = addresses.split(',').any(|home| connection.addresses.iter().any(|address| address == home));
            let fence = if !is_home
                && cluster_id != NO_ID
                && let Ok(runtime) = Handle::try_current()
                && block_in_place(|| runtime.block_on(is_elsewhere(client, connection, cluster_id, socket)))
            {
                fence.clone().of_cluster(cluster_id)
            } else {
                fence.clone()
            };
            client.in_namespace(namespace).fenced(fence).in_namespace(client.namespace())
        }
        _ => client.fenced(fence.clone()),
    }
}

/// Whether `client` reaches another cluster than `home_id`, while that one still serves. The command's own call reports any error.
async fn is_elsewhere(client: &Client, connection: &Connection, home_id: &str, socket: &str) -> bool {
    // In this order, so that a restore between the two answers cannot pass for another cluster.
    if !client.admin().cluster().await.is_ok_and(|target| target.cluster_id != home_id) {
        return false;
    }
    let mut serving = String::new();
    let asked = async { UnixStream::connect(abstract_path(socket)).await?.read_to_string(&mut serving).await };
    let _ = timeout(connection.timeout, asked).await;
    if serving != home_id {
        output::say(format_args!(
            "warning: the fence applies at {}, since `rail singleton run` does not confirm that its cluster {home_id} still serves",
            connection.place()
        ));
    }
    serving == home_id
}
