//! The clients. They are the same as in the chaos drills, with several clients on each host.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use ticketrail_history::Recorder;
use ticketrail_load::{Client, Dial, KeyPlan, Load, Mix, Patience, Plan};

use crate::options::Options;
use crate::place::CLIENT_PORT;
use crate::rng::Rng;
use crate::world::World;

/// The number of hosts for clients.
const HOSTS: u32 = 3;

/// The running clients.
pub struct Clients {
    /// Controls them, and counts what they do.
    pub load: Load,
    ended: Arc<AtomicUsize>,
    count: usize,
}

impl Clients {
    /// Starts the clients of a run. They record their calls and the answers.
    pub fn start(world: &mut World<'_>, recorder: &Recorder) -> Self {
        let options = world.options.clone();
        let nodes: Vec<String> = world.places.iter().map(|place| format!("{}:{CLIENT_PORT}", place.name)).collect();
        let count = nodes.len();
        let dialers: Vec<_> = (0..HOSTS).map(|host| world.dialer(&host_of(host))).collect();
        let dial: Dial = Arc::new(move |client, node| {
            let dialer = &dialers[(client % HOSTS) as usize];
            dialer.client(&nodes[node])
        });
        let seed = Rng::new(options.seed).fork("load").draw();
        let (load, clients) = Load::new(&plan(&options), count, dial, recorder.clone(), seed);
        let ended = Arc::new(AtomicUsize::new(0));
        let count = clients.len();
        let mut hosts: Vec<Vec<Client>> = (0..HOSTS).map(|_| Vec::new()).collect();
        for client in clients {
            hosts[(client.number % HOSTS) as usize].push(client);
        }
        for (number, clients) in (0..HOSTS).zip(hosts) {
            // Each host runs its clients once.
            let (clients, ended) = (Mutex::new(Some(clients)), ended.clone());
            world.add_client(&host_of(number), move || {
                let (clients, ended) = (clients.lock().take().unwrap_or_default(), ended.clone());
                async move {
                    let running = clients.into_iter().map(|client| tokio::spawn(client.run));
                    for over in join_all(running).await {
                        over?;
                        ended.fetch_add(1, Ordering::Relaxed);
                    }
                    Ok(())
                }
            });
        }
        Self { load, ended, count }
    }

    /// Whether all clients have ended.
    pub fn have_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed) == self.count
    }
}

fn host_of(number: u32) -> String {
    format!("clients-{number}")
}

/// A small version of load L1. Leases and pauses are short, so that the run needs little simulated time.
fn plan(options: &Options) -> Plan {
    Plan {
        producers: options.producers,
        workers: options.workers,
        rate: Some(options.rate as f64),
        body: 8..256,
        batch: 2..5,
        delay: Duration::from_millis(200)..Duration::from_secs(2),
        lease: Duration::from_millis(options.lease_ms),
        wait: Duration::from_millis(500),
        work: Duration::ZERO..Duration::from_millis(40),
        look: Duration::from_millis(250),
        backoff: (Duration::from_millis(200), Duration::from_secs(1)),
        // With few attempts, messages are dead-lettered within seconds.
        max_attempts: 2,
        events: options.events.map(f64::from),
        // The key with most of the messages gets a bit more than half of them, which is more than its rate allows.
        keys: options.keys.then(|| KeyPlan {
            max_leased: 2,
            rate: u64::from(options.rate).div_ceil(2),
            burst: 3,
            max_depth: 16,
            change: Duration::from_millis(400),
        }),
        mix: Mix { retries: 12, races: if options.races { 50 } else { 0 }, ..Mix::default() },
        patience: Patience {
            attempt: Duration::from_millis(1_500),
            whole: Duration::from_secs(8),
            pause: Duration::from_millis(20)..Duration::from_millis(150),
        },
        ..Plan::default()
    }
}
