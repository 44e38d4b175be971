//! Where the singleton of `TICKETRAIL_FENCE` is. `rail singleton run` tells its command, which may work in another namespace or cluster.

use ticketrail_client::{Client, Fence};

use crate::connect::{self, Connection};

/// The environment variable. Its value is the fence, the namespace, the cluster id and the addresses, separated by spaces.
pub const VARIABLE: &str = "TICKETRAIL_FENCE_HOME";

/// The value for a singleton that is held through `connection`. `fence` is written as for `--fence`.
pub fn value(connection: &Connection, fence: &str, cluster_id: &str) -> String {
    format!("{fence} {} {cluster_id} {}", connection.namespace, connection.addresses.join(","))
}

/// Gives `client` the fence. Unless the environment says otherwise, its singleton is in the client's namespace.
pub(crate) fn fenced(client: &Client, connection: &Connection, fence: &Fence) -> Client {
    let home = std::env::var(VARIABLE).unwrap_or_default();
    match home.splitn(4, ' ').collect::<Vec<_>>()[..] {
        [of, namespace, cluster_id, addresses] if connect::fence(of).as_ref() == Ok(fence) => {
            // At the same addresses, another id is that of a restored cluster, where the fence is lost.
            let is_elsewhere = addresses != connection.addresses.join(",");
            let fence = if is_elsewhere { fence.clone().of_cluster(cluster_id) } else { fence.clone() };
            client.in_namespace(namespace).fenced(fence).in_namespace(client.namespace())
        }
        _ => client.fenced(fence.clone()),
    }
}
