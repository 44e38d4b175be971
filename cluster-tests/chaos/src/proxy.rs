//! Links between nodes that go through this process, so that they can be made slow, reset or refused. Data is forwarded in order, with a
//! delay for each piece. Each node advertises the address of its proxy to its peers.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use crate::dice::Dice;
use crate::switch::{link_address, node_address};
use ticketrail_poll::due;

/// The port for peers.
const PORT: u16 = 50_001;
/// The most pieces in transit on one connection, in each direction.
const PIECES: usize = 256;
/// The largest piece, in bytes.
const PIECE: usize = 16 << 10;

/// The delay of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Delay {
    /// The shortest delay, in each direction.
    pub least: Duration,
    /// The longest delay.
    pub most: Duration,
}

/// The proxies of all nodes. Dropping this ends them.
#[derive(Debug)]
pub struct Links {
    shared: Arc<Shared>,
    /// By node. `None`: its proxy is stopped.
    proxies: Vec<Option<JoinHandle<()>>>,
    // Dropping the runtime ends its tasks.
    runtime: Runtime,
}

#[derive(Debug)]
struct Shared {
    delay: Mutex<Delay>,
    dice: Mutex<Dice>,
    delayed: AtomicU64,
    accepted: AtomicU64,
}

impl Links {
    /// Starts a proxy for each of the `nodes` nodes.
    ///
    /// # Errors
    /// If a port cannot be opened.
    pub fn start(nodes: usize, seed: u64) -> anyhow::Result<Self> {
        let shared = Arc::new(Shared {
            delay: Mutex::new(Delay::default()),
            dice: Mutex::new(Dice::new(seed)),
            delayed: AtomicU64::new(0),
            accepted: AtomicU64::new(0),
        });
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let mut links = Self { shared, proxies: (0..nodes).map(|_| None).collect(), runtime };
        (0..nodes).try_for_each(|number| links.resume(number))?;
        Ok(links)
    }

    /// Stops the proxy in front of a node: its connections close, and new ones are refused.
    pub fn stop(&mut self, number: usize) {
        if let Some(proxy) = self.proxies[number].take() {
            proxy.abort();
            // The error says that it was aborted.
            let _ = self.runtime.block_on(proxy);
        }
    }

    /// Starts the proxy in front of a node.
    ///
    /// # Errors
    /// If its port cannot be opened.
    pub fn resume(&mut self, number: usize) -> anyhow::Result<()> {
        let from = SocketAddr::from((link_address(number), PORT));
        let listener = self.runtime.block_on(TcpListener::bind(from)).with_context(|| format!("listen on {from}"))?;
        self.proxies[number] = Some(self.runtime.spawn(serve(listener, number, Arc::clone(&self.shared))));
        Ok(())
    }

    /// How many connections were accepted so far.
    pub fn accepted(&self) -> u64 {
        self.shared.accepted.load(Ordering::Relaxed)
    }

    /// From now on, each piece has this delay. The order stays the same.
    pub fn delay(&self, delay: Delay) {
        *lock(&self.shared.delay) = delay;
    }

    /// How many pieces were delayed so far.
    pub fn delayed(&self) -> u64 {
        self.shared.delayed.load(Ordering::Relaxed)
    }
}

impl Shared {
    /// When a piece that arrives now is forwarded.
    fn goes_on(&self) -> Instant {
        let delay = *lock(&self.delay);
        if delay.most.is_zero() {
            return Instant::now();
        }
        self.delayed.fetch_add(1, Ordering::Relaxed);
        Instant::now() + lock(&self.dice).between(delay.least, delay.most)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Accepts connections to a node. They close when this is dropped.
async fn serve(listener: TcpListener, number: usize, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((near, peer)) = listener.accept().await {
        shared.accepted.fetch_add(1, Ordering::Relaxed);
        let shared = Arc::clone(&shared);
        connections.spawn(async move {
            // If the node is down, it refuses the connection, and the caller's connection is closed.
            let Ok(far) = connect(number, caller(peer)).await else { return };
            let (near_in, near_out) = near.into_split();
            let (far_in, far_out) = far.into_split();
            tokio::join!(pass(near_in, far_out, &shared), pass(far_in, near_out, &shared));
        });
    }
}

/// The source address for the calls of a node, so that firewall rules can tell the nodes apart.
fn caller(peer: SocketAddr) -> Ipv4Addr {
    let number = (0..26).find(|number| peer.ip() == node_address(*number));
    number.map_or(link_address(0), link_address)
}

async fn connect(number: usize, from: Ipv4Addr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((from, 0)))?;
    let stream = socket.connect(SocketAddr::from((node_address(number), PORT))).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Forwards data in one direction until one side closes the connection.
async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, shared: &Shared) {
    let (sender, mut waiting) = mpsc::channel::<(Instant, Vec<u8>)>(PIECES);
    let reading = async move {
        let mut piece = vec![0; PIECE];
        let mut last = Instant::now();
        while let Ok(read @ 1..) = from.read(&mut piece).await {
            // Keeps the order.
            last = last.max(shared.goes_on());
            if sender.send((last, piece[..read].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((at, piece)) = waiting.recv().await {
            due(Some(at)).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
        let _ = to.shutdown().await;
    };
    tokio::join!(reading, writing);
}
