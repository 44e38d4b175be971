//! Cursors, and sagas that events drive, through all faults. The load and its ledger are those of the drills.

use std::time::Duration;

use ticketrail_load::{EventLedger, EventPlan};

use crate::place::CLIENT_PORT;
use crate::rng::Rng;
use crate::world::World;

/// The host of all clients, and their namespace.
const HOST: &str = "events";

/// Starts the clients. They publish while there are faults.
pub fn start(world: &mut World<'_>) -> EventLedger {
    let plan = EventPlan {
        namespace: HOST.to_owned(),
        events: 40,
        readers: 4,
        orders: 10,
        length: Duration::from_millis(world.options.safety_ms),
        lease: Duration::from_millis(world.options.lease_ms),
    };
    let nodes: Vec<String> = world.places.iter().map(|place| format!("{}:{CLIENT_PORT}", place.name)).collect();
    let (dialer, seed) = (world.dialer(HOST), Rng::new(world.options.seed).fork(HOST).draw());
    let ledger = EventLedger::default();
    let of_host = ledger.clone();
    world.add_client(HOST, move || {
        let (ledger, plan, nodes, dialer) = (of_host.clone(), plan.clone(), nodes.clone(), dialer.clone());
        async move {
            ledger.run(plan, nodes.iter().map(|node| dialer.client(node)).collect(), seed).await;
            Ok(())
        }
    });
    ledger
}
