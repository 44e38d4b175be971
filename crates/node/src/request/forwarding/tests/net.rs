//! A network in memory. A test can refuse, delay and close its connections.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Endpoint, Uri};
use tower::service_fn;

use crate::peer::connections::{Connector, tuned};

/// Hosts by address.
#[derive(Clone, Default)]
pub(super) struct Net(Arc<Mutex<BTreeMap<String, Host>>>);

struct Host {
    accept: mpsc::Sender<io::Result<DuplexStream>>,
    wires: Vec<Wire>,
    /// How many connections were ever made.
    made: usize,
}

/// One connection: the task that carries its bytes, and a switch that holds back its answers.
struct Wire {
    pumps: JoinSet<()>,
    held: watch::Sender<bool>,
    kept: Arc<Mutex<Vec<u8>>>,
}

impl Net {
    /// Starts a host at `address`. Returns the connections that are made to it.
    pub(super) fn listen(&self, address: &str) -> ReceiverStream<io::Result<DuplexStream>> {
        let (accept, accepted) = mpsc::channel(16);
        self.0.lock().insert(address.to_owned(), Host { accept, wires: Vec::new(), made: 0 });
        ReceiverStream::new(accepted)
    }

    /// Refuses new connections to a host, and closes its open ones.
    pub(super) fn close(&self, address: &str) {
        self.0.lock().remove(address);
    }

    /// Closes a host's connections. New ones can be made.
    pub(super) fn cut(&self, address: &str) {
        if let Some(host) = self.0.lock().get_mut(address) {
            host.wires.clear();
        }
    }

    /// Holds back the host's answers on its open connections, or lets them through again.
    pub(super) fn hold_answers(&self, address: &str, held: bool) {
        if let Some(host) = self.0.lock().get(address) {
            for wire in &host.wires {
                wire.held.send_replace(held);
            }
        }
    }

    /// Whether the host has sent an answer with `text` in it, which is held back.
    pub(super) fn holds(&self, address: &str, text: &str) -> bool {
        let has_text = |wire: &Wire| wire.kept.lock().windows(text.len()).any(|bytes| bytes == text.as_bytes());
        self.0.lock().get(address).is_some_and(|host| host.wires.iter().any(has_text))
    }

    /// How many connections were ever made to a host.
    pub(super) fn connections(&self, address: &str) -> usize {
        self.0.lock().get(address).map_or(0, |host| host.made)
    }

    /// A connector to the hosts of this network.
    pub(super) fn connector(&self) -> Connector {
        let net = self.clone();
        Connector::new(move |address| {
            let (net, address) = (net.clone(), address.to_owned());
            let dial = service_fn(move |_: Uri| {
                let connection = net.dial(&address);
                async move { connection.await.map(TokioIo::new) }
            });
            Ok(tuned(Endpoint::from_static("http://peer")).connect_with_connector_lazy(dial))
        })
    }

    fn dial(&self, address: &str) -> impl Future<Output = io::Result<DuplexStream>> + Send + use<> {
        let (near, near_end) = duplex(1 << 16);
        let (far, far_end) = duplex(1 << 16);
        let accept = self.0.lock().get_mut(address).map(|host| {
            let (held, holding) = watch::channel(false);
            let ((near_in, near_out), (far_in, far_out)) = (split(near_end), split(far_end));
            let (mut pumps, kept) = (JoinSet::new(), Arc::<Mutex<Vec<u8>>>::default());
            pumps.spawn(pump(near_in, far_out, watch::channel(false).1, Arc::default()));
            pumps.spawn(pump(far_in, near_out, holding, kept.clone()));
            host.wires.push(Wire { pumps, held, kept });
            host.made += 1;
            host.accept.clone()
        });
        async move {
            let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
            accept.ok_or_else(refused)?.send(Ok(far)).await.map_err(|_| refused())?;
            Ok(near)
        }
    }
}

/// Copies bytes one way until either end is gone. What it holds back is in `kept`.
async fn pump(
    mut from: ReadHalf<DuplexStream>,
    mut to: WriteHalf<DuplexStream>,
    mut held: watch::Receiver<bool>,
    kept: Arc<Mutex<Vec<u8>>>,
) {
    let mut bytes = vec![0; 1 << 16];
    let mut is_open = true;
    while is_open || !kept.lock().is_empty() {
        let has_bytes = !kept.lock().is_empty();
        tokio::select! {
            biased;
            // Without its sender the switch holds nothing back any more.
            () = async { drop(held.wait_for(|held| !held).await) }, if has_bytes => {
                let bytes = std::mem::take(&mut *kept.lock());
                if to.write_all(&bytes).await.is_err() {
                    return;
                }
            }
            read = from.read(&mut bytes), if is_open => match read {
                Ok(count @ 1..) => kept.lock().extend(&bytes[..count]),
                Ok(0) | Err(_) => is_open = false,
            },
        }
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.pumps.abort_all();
    }
}
