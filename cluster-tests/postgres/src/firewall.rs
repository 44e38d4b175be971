//! A way to a server that goes silent.

use std::future::pending;
use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::Database;

/// Passes bytes on, but forgets each connection that says certain words: it stays open, and nothing more gets through.
#[derive(Debug)]
pub struct Firewall {
    port: u16,
    has_forgotten: watch::Receiver<bool>,
    task: JoinHandle<()>,
}

impl Firewall {
    /// Starts it, on a port of 127.0.0.1.
    ///
    /// # Panics
    /// If there is no free port.
    pub async fn start(database: &Database, words: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let socket = database.folder().join(format!(".s.PGSQL.{}", database.port()));
        let (forgets, has_forgotten) = watch::channel(false);
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let server = UnixStream::connect(&socket).await.expect("the server");
                connections.spawn(pass_on(client, server, words, forgets.clone()));
            }
        });
        Self { port, has_forgotten, task }
    }

    /// How to connect, as text.
    pub fn config(&self) -> String {
        format!("host=127.0.0.1 port={} user=postgres dbname=postgres", self.port)
    }

    /// Waits until it has forgotten a connection.
    ///
    /// # Panics
    /// If it has failed.
    pub async fn has_forgotten(&self) {
        self.has_forgotten.clone().wait_for(|has| *has).await.expect("it runs");
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn pass_on(
    mut client: TcpStream,
    mut server: UnixStream,
    words: &str,
    forgets: watch::Sender<bool>,
) -> io::Result<()> {
    let (mut said, mut answered) = (Vec::new(), Vec::new());
    loop {
        let bytes = tokio::select! {
            bytes = client.read_buf(&mut said) => bytes?,
            bytes = server.read_buf(&mut answered) => bytes?,
        };
        if bytes == 0 {
            return Ok(());
        }
        if String::from_utf8_lossy(&said).contains(words) {
            forgets.send_replace(true);
            return pending().await;
        }
        server.write_all(&std::mem::take(&mut said)).await?;
        client.write_all(&std::mem::take(&mut answered)).await?;
    }
}
