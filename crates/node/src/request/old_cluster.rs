//! Ends a node that was started in a running cluster whose format is too old for it.
//!
//! This version serves only from [`UseFormat::OLDEST_SERVED`] on. A leader of this version switches an older state at once, but an older
//! leader never would, so a node that follows one could only wait for ever.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::UseFormat;
use ticketrail_core::{Answer, Query};
use tokio::time::sleep;

use crate::call::Freshness;
use crate::peer::program::Program;
use crate::request::attempt::Target;
use crate::request::shared::Shared;

/// The pause between two checks. It only delays the refusal: until then the node serves nobody.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs in the first Raft group, until its state has a format that is served.
pub(crate) async fn refuse(shared: Arc<Shared>) {
    while !shared.has_served_format() {
        if let Some((node, program)) = older_peer(&shared).await {
            return shared.broken.report(program.no_rolling_upgrade(node));
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// The peer that proves that the cluster is too old. An old state alone does not: this node may be new, or behind.
async fn older_peer(shared: &Arc<Shared>) -> Option<(u64, Program)> {
    if let Some(too_old) = shared.peers.oldest().filter(|(_, program)| program.is_too_old()) {
        return Some(too_old);
    }
    let Target::Remote(leader) = shared.target() else { return None };
    let (program, _) = shared.peers.program(leader).filter(|(program, _)| program.is_older())?;
    let (Answer::Clock(clock), _) = shared.query(Query::Clock, Freshness::Linearizable).await.ok()? else {
        return None;
    };
    let is_old = clock.initialized && clock.entry_format < UseFormat::OLDEST_SERVED;
    // A leader of this version may have taken over meanwhile, and is about to switch.
    (is_old && shared.target() == Target::Remote(leader)).then_some((leader, program))
}
