//! Where the singleton of `TICKETRAIL_FENCE` is. `rail singleton run` tells its command, which may work in another namespace or cluster.

use hyper::Uri;
use ticketrail_client::{Client, Fence};

use crate::connect::{self, Connection};

/// The environment variable. Its value is the fence, the namespace, the cluster id and the addresses, separated by spaces.
pub const VARIABLE: &str = "TICKETRAIL_FENCE_HOME";

/// Stands for a cluster id that is not known. Every cluster then checks the fence.
const NO_ID: &str = "-";

/// The value for a singleton that is held through `connection`. `fence` is written as for `--fence`.
pub fn value(connection: &Connection, fence: &str, cluster_id: Option<&str>) -> String {
    format!("{fence} {} {} {}", connection.namespace, cluster_id.unwrap_or(NO_ID), connection.addresses.join(","))
}

/// Gives `client` the fence. Unless the environment says otherwise, its singleton is in the client's namespace.
pub(crate) fn fenced(client: &Client, connection: &Connection, fence: &Fence) -> Client {
    let home = std::env::var(VARIABLE).unwrap_or_default();
    match home.splitn(4, ' ').collect::<Vec<_>>()[..] {
        [of, namespace, cluster_id, addresses] if connect::fence(of).as_ref() == Ok(fence) => {
            // At one of its addresses, another id is that of a restored cluster, where the fence is lost.
            let is_elsewhere = cluster_id != NO_ID && !share_a_server(addresses, &connection.addresses);
            let fence = if is_elsewhere { fence.clone().of_cluster(cluster_id) } else { fence.clone() };
            client.in_namespace(namespace).fenced(fence).in_namespace(client.namespace())
        }
        _ => client.fenced(fence.clone()),
    }
}

fn share_a_server(home: &str, addresses: &[String]) -> bool {
    let servers: Vec<_> = addresses.iter().filter_map(|address| server(address)).collect();
    home.split(',').filter_map(server).any(|server| servers.contains(&server))
}

/// The host and the port of an address, in one spelling. Names are not resolved: one proxy may serve several clusters.
fn server(address: &str) -> Option<(String, Option<u16>)> {
    let uri: Uri = address.trim().parse().ok()?;
    let host = match uri.host()?.trim_end_matches('.').to_ascii_lowercase().as_str() {
        "127.0.0.1" | "[::1]" => "localhost".to_owned(),
        host => host.to_owned(),
    };
    // Which default port an address has can depend on other flags.
    Some((host, uri.port_u16().filter(|port| ![80, 443].contains(port))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_recognised_in_any_spelling_and_among_others() {
        let home = "http://127.0.0.1:50000,https://rail.example.com";
        let shares = |address: &str| share_a_server(home, &["other:1".to_owned(), address.to_owned()]);
        for same in ["localhost:50000", "http://[::1]:50000/", " https://Rail.example.com.:443", "rail.example.com"] {
            assert!(shares(same), "{same}");
        }
        for other in ["localhost:50001", "https://staging.example.com", ""] {
            assert!(!shares(other), "{other}");
        }
    }
}
