//! A producer that notes when each of its messages was acknowledged. Those that a restored cluster lacks show the lost time.

use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use ticketrail_client::Client;
use ticketrail_cluster_tests::archive::now;
use ticketrail_poll::pass_async;
use tokio::sync::oneshot;

/// The probe's queue. No consumer receives from it until the drill ends.
pub(super) const QUEUE: &str = "probe";
const PAUSE: Duration = Duration::from_millis(50);

/// The body of each acknowledged message, and when the acknowledgement came.
type Acknowledged = Vec<(String, SystemTime)>;

pub(super) struct Probe {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<anyhow::Result<Acknowledged>>,
}

impl Probe {
    pub(super) fn start(addresses: &[String]) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let ((stop, stopped), addresses) = (oneshot::channel(), addresses.to_vec());
        let thread = std::thread::spawn(move || {
            let mut acknowledged = Vec::new();
            runtime.block_on(async {
                tokio::select! {
                    failed = send(addresses, &mut acknowledged) => failed,
                    _ = stopped => Ok(()),
                }
            })?;
            Ok(acknowledged)
        });
        Ok(Self { stop, thread })
    }

    pub(super) fn stop(self) -> anyhow::Result<Acknowledged> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("expected the probe to end without a panic"))?
    }
}

async fn send(addresses: Vec<String>, acknowledged: &mut Acknowledged) -> anyhow::Result<()> {
    let queue = Client::builder().addresses(addresses).connect()?.queue(QUEUE);
    loop {
        let body = format!("probe-{}", acknowledged.len());
        queue.send(body.clone()).await?;
        acknowledged.push((body, now()));
        pass_async(PAUSE).await;
    }
}
