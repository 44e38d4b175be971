//! The ports of the server.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

/// What a port is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    /// Clients.
    Clients,
    /// Peers.
    Peers,
    /// Probes and metrics.
    Http,
}

impl Port {
    /// The name of the port in metrics and log lines.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Port::Clients => "clients",
            Port::Peers => "peers",
            Port::Http => "http",
        }
    }

    fn flag(self) -> &'static str {
        match self {
            Port::Clients => "--listen or TICKETRAIL_LISTEN",
            Port::Peers => "--peer-listen or TICKETRAIL_PEER_LISTEN",
            Port::Http => "--http-listen or TICKETRAIL_HTTP_LISTEN",
        }
    }
}

/// Why a port cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ListenError {
    /// Another process uses the port.
    #[error(
        "expected to listen on {0}, but another process does (see `ss -ltnp`): stop it, or choose another address with {flag}",
        flag = .1.flag()
    )]
    InUse(SocketAddr, Port),
    /// This machine does not have the address.
    #[error(
        "expected to listen on {0}, but this machine has no such address: choose one of its own with {flag}; 0.0.0.0 is \
         all of them",
        flag = .1.flag()
    )]
    NotHere(SocketAddr, Port),
    /// Any other error.
    #[error("expected to listen on {address}, but {error}: choose another address with {}", .port.flag())]
    Other {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        error: std::io::Error,
        /// What the port is for.
        port: Port,
    },
}

/// How often a port is tried that only a closed connection holds. Linux keeps it for 60 seconds.
const TRIES: u32 = 260;

/// The time between two tries.
const PAUSE: Duration = Duration::from_millis(250);

/// How many connections may wait to be accepted, as far as the system allows. A proxy opens hundreds at once. With the usual 128, the
/// system would drop the others, and their clients would try again only after a second.
const BACKLOG: u32 = 4_096;

/// Listens on `address`.
///
/// The port may be one of those that the system gives to outgoing connections. If such a connection has just had it, no process
/// listens there, and the port is free within a minute: then this waits.
pub(crate) async fn listen(address: SocketAddr, port: Port) -> Result<TcpListener, ListenError> {
    for tried in 0..TRIES {
        match bind(address, port) {
            Err(ListenError::InUse(..)) if !is_served(address).await => {
                if tried == 0 {
                    tracing::warn!(%address, "a connection has just used this port: waiting until it is free, at most a minute");
                }
                sleep(PAUSE).await;
            }
            bound => return bound,
        }
    }
    bind(address, port)
}

/// Whether a process accepts connections at an address.
async fn is_served(address: SocketAddr) -> bool {
    let here = match address.ip() {
        IpAddr::V4(ip) => IpAddr::V4(if ip.is_unspecified() { Ipv4Addr::LOCALHOST } else { ip }),
        IpAddr::V6(ip) => IpAddr::V6(if ip.is_unspecified() { Ipv6Addr::LOCALHOST } else { ip }),
    };
    let connecting = TcpStream::connect(SocketAddr::new(here, address.port()));
    !matches!(timeout(Duration::from_secs(1), connecting).await, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

fn bind(address: SocketAddr, port: Port) -> Result<TcpListener, ListenError> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let listener = socket.and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    });
    listener.map_err(|error| {
        if error.kind() == ErrorKind::AddrInUse {
            ListenError::InUse(address, port)
        } else if error.kind() == ErrorKind::AddrNotAvailable {
            ListenError::NotHere(address, port)
        } else {
            ListenError::Other { address, error, port }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    #[tokio::test]
    async fn a_port_that_an_outgoing_connection_has_is_awaited() -> std::io::Result<()> {
        let peer = TcpListener::bind(HERE).await?;
        let outgoing = TcpStream::connect(peer.local_addr()?).await?;
        let (incoming, address) = peer.accept().await?;
        let listening = tokio::spawn(listen(address, Port::Clients));
        // This end is the one that waits for the port: its peer closes first.
        ticketrail_poll::pass_async(Duration::from_millis(300)).await;
        assert!(!listening.is_finished());
        drop(incoming);
        let mut rest = [0; 1];
        assert_eq!(tokio::io::AsyncReadExt::read(&mut { outgoing }, &mut rest).await?, 0);
        let listener = listening.await?.expect("the port is free");
        assert_eq!(listener.local_addr()?, address);
        Ok(())
    }

    #[tokio::test]
    async fn a_burst_of_connections_waits_to_be_accepted() {
        let listener = listen(HERE, Port::Http).await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let burst = futures::future::try_join_all((0..200).map(|_| TcpStream::connect(address)));
        timeout(ticketrail_poll::DEADLINE, burst).await.expect("none is dropped").expect("connections");
    }

    #[tokio::test]
    async fn a_port_with_a_server_is_refused_at_once() -> std::io::Result<()> {
        let other = TcpListener::bind(HERE).await?;
        let refused = listen(other.local_addr()?, Port::Http).await;
        assert!(matches!(refused, Err(ListenError::InUse(_, Port::Http))), "{refused:?}");
        Ok(())
    }
}
