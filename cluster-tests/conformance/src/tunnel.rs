//! A port that passes bytes on to another, as a Kubernetes Service does. Its connections can go silent.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::world::World;

/// Dropping this closes its port and its connections.
pub(crate) struct Tunnel {
    address: SocketAddr,
    silenced: watch::Sender<()>,
    _listener: JoinSet<()>,
}

impl Tunnel {
    /// Listens on a free port of `host`. `target` is an address as an SDK wants it.
    pub(crate) fn start(world: &World, host: &str, target: &str) -> anyhow::Result<Self> {
        let port = world.runtime.block_on(TcpListener::bind((host, 0)))?;
        let (address, silenced, mut listener) = (port.local_addr()?, watch::Sender::new(()), JoinSet::new());
        let target = target.trim_start_matches("https://").parse()?;
        listener.spawn_on(listen(port, target, silenced.clone()), world.runtime.handle());
        Ok(Self { address, silenced, _listener: listener })
    }

    pub(crate) fn address(&self) -> String {
        format!("https://{}", self.address)
    }

    /// The open connections carry nothing any more, and stay open, as after a loss of power. New ones work.
    pub(crate) fn go_silent(&self) {
        self.silenced.send_replace(());
    }
}

async fn listen(port: TcpListener, target: SocketAddr, silenced: watch::Sender<()>) {
    let mut connections = JoinSet::<std::io::Result<()>>::new();
    while let Ok((mut client, _)) = port.accept().await {
        let mut silenced = silenced.subscribe();
        connections.spawn(async move {
            let mut server = TcpStream::connect(target).await?;
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            tokio::select! {
                copied = tokio::io::copy_bidirectional(&mut client, &mut server) => return copied.map(drop),
                _ = silenced.changed() => {}
            }
            drop(server);
            std::future::pending().await
        });
    }
}
