//! The servers to try: `host`, `hostaddr` and `port`, which are lists.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::Path;

use crate::{Conninfo, Error};

const PORT: u16 = 5432;
/// Where the distributions of Linux put the socket. PostgreSQL's own default is `/tmp`.
const SOCKETS: &str = "/var/run/postgresql";

/// One server of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    /// A name, an address, or the folder of a socket. Empty: only `address` was given.
    pub(crate) name: String,
    address: Option<IpAddr>,
    pub(crate) port: u16,
}

fn default_folder() -> &'static str {
    if Path::new(SOCKETS).is_dir() { SOCKETS } else { "/tmp" }
}

impl Host {
    pub(crate) fn is_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with(['/', '@'])
    }

    /// As the password file calls it.
    pub(crate) fn in_passfile(&self) -> String {
        match self.address {
            Some(address) if self.name.is_empty() => address.to_string(),
            _ if self.name == default_folder() => "localhost".to_owned(),
            _ => self.name.clone(),
        }
    }

    /// Where it can be reached. `None` stands for its socket.
    pub(crate) async fn addresses(&self) -> io::Result<Vec<Option<IpAddr>>> {
        if self.is_socket() || self.address.is_some() {
            return Ok(vec![self.address]);
        }
        Ok(tokio::net::lookup_host((&*self.name, self.port)).await?.map(|found| Some(found.ip())).collect())
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, port) = (self.name.escape_debug(), self.port);
        match self.address {
            Some(address) => write!(f, "{address} port {port}"),
            None if self.is_socket() => write!(f, "socket {name}/.s.PGSQL.{port}"),
            None => write!(f, "{name} port {port}"),
        }
    }
}

impl Conninfo {
    pub(crate) fn hosts(&self) -> Result<Vec<Host>, Error> {
        let list = |name| self.text(name).map_or_else(Vec::new, |list| list.split(',').collect());
        let (names, addresses, ports) = (list("host"), list("hostaddr"), list("port"));
        let count = names.len().max(addresses.len()).max(1);
        if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
            let got = format!("{} in host and {} in hostaddr", names.len(), addresses.len());
            return Err(Error::invalid("as many names as addresses", got));
        }
        if ports.len() > 1 && ports.len() != count {
            let got = format!("{} in port for {count} in host", ports.len());
            return Err(Error::invalid("one port, or one for each host", got));
        }
        let host = |index: usize| {
            let item = |list: &[&str], index: usize| list.get(index).copied().unwrap_or_default().to_owned();
            let port = match item(&ports, if ports.len() == 1 { 0 } else { index }).trim() {
                "" => PORT,
                port => port
                    .parse()
                    .ok()
                    .filter(|port| *port > 0)
                    .ok_or_else(|| Error::invalid("a port from 1 to 65535", "another text in port or PGPORT"))?,
            };
            let address = match &*item(&addresses, index) {
                "" => None,
                address => Some(
                    address
                        .parse()
                        .map_err(|_| Error::invalid("an IP address", "another text in hostaddr or PGHOSTADDR"))?,
                ),
            };
            let mut name = item(&names, index);
            if name.is_empty() && address.is_none() {
                default_folder().clone_into(&mut name);
            }
            if !name.starts_with(['/', '@']) && name.contains(['@', '=', ';', '/']) {
                return Err(Error::invalid("a name, an address or a folder", "another text in host or PGHOST"));
            }
            let host = Host { name, address, port };
            if host.is_socket() && self.text("requirepeer").is_some() {
                let got = "requirepeer or PGREQUIREPEER, which is not supported";
                return Err(Error::invalid("a socket in a folder that only PostgreSQL can write to", got));
            }
            Ok(host)
        };
        (0..count).map(host).collect()
    }
}
