//! Ports that a server finds free again when it is restarted.
//!
//! While a server is down, nothing holds its port. So a process claims a whole block of ports by binding the first one for UDP, and
//! other processes that take their ports from here keep out of that block until the process ends.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::Context as _;

/// Above the ports of known services, and below those of outgoing connections: a client that reconnects while its server is down
/// could get the server's port as its own, and keep it.
const PORTS: Range<u16> = 20_000..32_000;

/// The number of ports in a block.
const BLOCK: u16 = 50;

/// The ports of this process.
static CLAIMED: Mutex<Claimed> = Mutex::new(Claimed::new());

/// A free TCP port of 127.0.0.1, which is not handed out again while this process runs.
pub fn free() -> anyhow::Result<u16> {
    let port = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner).take();
    port.with_context(|| format!("expected a free port from {} to {}, but there is none", PORTS.start, PORTS.end - 1))
}

struct Claimed {
    /// One socket for each block.
    claims: Vec<UdpSocket>,
    /// What is left of the last block.
    unused: Range<u16>,
}

impl Claimed {
    const fn new() -> Self {
        Self { claims: Vec::new(), unused: 0..0 }
    }

    fn take(&mut self) -> Option<u16> {
        loop {
            if let Some(port) = self.unused.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()) {
                return Some(port);
            }
            let claim = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
            // Processes start at different blocks, so that the ports of one that has just ended are seldom used at once.
            let blocks = PORTS.step_by(BLOCK.into());
            let start = usize::try_from(std::process::id()).unwrap_or(0) % blocks.len();
            let (first, claim) = blocks.clone().skip(start).chain(blocks.take(start)).find_map(claim)?;
            self.claims.push(claim);
            self.unused = first..first + BLOCK;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_holders_get_different_ports_although_none_is_bound() {
        let mut holders = [Claimed::new(), Claimed::new()];
        let ports: BTreeSet<u16> = (0..240).map(|turn| holders[turn % 2].take().expect("a port")).collect();
        assert_eq!(ports.len(), 240);
        assert!(ports.iter().all(|port| PORTS.contains(port)), "{ports:?}");
    }
}
