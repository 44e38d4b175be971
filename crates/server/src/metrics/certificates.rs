//! When the certificates of this server expire.

use ticketrail_node::Credentials;

use super::page::Family;
use crate::listen::Port;
use crate::tls::Tls;

/// The certificates that the server shows.
pub(crate) struct Certificates {
    /// To clients.
    pub(crate) clients: Option<Tls>,
    /// To peers.
    pub(crate) peers: Credentials,
}

impl Certificates {
    /// Their metric.
    pub(super) fn family(&self) -> Family {
        let clients = self.clients.as_ref().and_then(Tls::expires_at);
        let peers = self.peers.certificate().and_then(|certificate| certificate.expires_at());
        Family::gauges(
            "ticketrail_certificate_expiry_timestamp_seconds",
            "The earliest expiry in a port's certificate chain, in seconds since 1970.",
            [(Port::Clients, clients), (Port::Peers, peers)]
                .map(|(port, expires_at)| (vec![("port", port.name().to_owned())], expires_at)),
        )
    }
}
