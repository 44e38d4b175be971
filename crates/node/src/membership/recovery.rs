//! Makes a new cluster from one disk after a cluster has lost its majority for good. The node of that disk is the only
//! voter. The new cluster remembers the earlier one, so it refuses the old disks, which know only that one.
//!
//! The same is done with a backup. But the cluster that it came from may still run, so the new cluster does not
//! remember it: a node that learns that its cluster was recovered stops. Each cluster refuses the nodes of the other
//! one by its id.

use std::io;
use std::sync::Arc;

use ticketrail_core::command::Pause;
use ticketrail_core::{GroupId, MarkedSaga, Timestamp, limits};
use ticketrail_storage::log::{RaftLog, StateChecksum};
use ticketrail_storage::metadata::{NodeMetadata, Recovery};
use ticketrail_storage::state::{AnyState, StateStore};
use ticketrail_storage::{ClusterId, Identity, OpenError};

use crate::raft;
use crate::raft::consensus::AppliedState as _;
use crate::system::clock::Clock;
use crate::system::random::{Random, RandomError};

pub use crate::raft::{Holdings, RecoverError};

/// The Raft id of the node that a backup is restored to. Nodes that join later get other ids.
const RESTORED: u64 = 1;

/// Why no new cluster was made. The old stores are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum NotRecovered {
    /// The contents of the disk do not allow it.
    #[error(transparent)]
    Holdings(#[from] RecoverError),
    /// The files beside the stores cannot be read or written.
    #[error(transparent)]
    NodeMetadata(#[from] OpenError),
    /// There are no random bytes for a new id.
    #[error(transparent)]
    Random(#[from] RandomError),
}

/// Reads what the stores of a stopped replica hold.
pub fn holdings(group: GroupId, log: &dyn RaftLog, state: &Arc<impl StateStore>) -> Result<Holdings, RecoverError> {
    raft::holdings(group, log, &AnyState::new(state.clone()))
}

/// The Raft groups after the first, as the state of the first lists them.
pub fn added_groups(first: &Arc<impl StateStore>) -> Result<Vec<GroupId>, RecoverError> {
    let added =
        AnyState::new(first.clone()).added_groups().map_err(|fault| RecoverError::Damaged(fault.to_string()))?;
    Ok(added.iter().map(|added| GroupId(added.group)).collect())
}

/// Draws a new identity for the node `old`, and stores it in the empty metadata `new` together with the history of
/// recoveries. Call this before [`make`].
pub fn name(
    old: &Identity,
    earlier: &[Recovery],
    found: &Holdings,
    new: &mut dyn NodeMetadata,
) -> Result<Identity, NotRecovered> {
    let cluster = ClusterId(Random::system().bytes()?);
    let recovery = Recovery { from: old.cluster, node: old.node, at_ms: Clock::system().wall_ms(), last: found.last };
    let skipped = (earlier.len() + 1).saturating_sub(limits::RECOVERIES);
    let recoveries: Vec<Recovery> = earlier.iter().copied().chain([recovery]).skip(skipped).collect();
    let identity = Identity { cluster, was_member: true, ..*old };
    new.set_identity(identity)?;
    new.set_recoveries(&recoveries)?;
    // This node has not met any node of the new cluster yet.
    new.set_seen(&Default::default())?;
    Ok(identity)
}

/// Draws an identity for the first node of a cluster that is restored from a backup, and stores it in the empty metadata
/// `new`. Call this before [`restore`].
pub fn name_restored(new: &mut dyn NodeMetadata, random: &Random) -> Result<Identity, NotRecovered> {
    let cluster = ClusterId(random.bytes()?);
    let identity = Identity { cluster, node: RESTORED, incarnation: 0, was_member: true };
    new.set_identity(identity)?;
    new.set_recoveries(&[])?;
    new.set_seen(&Default::default())?;
    Ok(identity)
}

/// Makes one Raft group of a restored node. `state` holds what the backup holds, and `log` is empty. With `pause`, nothing
/// is delivered and no schedule runs before each queue and schedule is resumed.
///
/// The group takes its ids from the time `now`, and its secret from `random`. `marked` gets each saga that the restore marks.
pub fn restore(
    group: GroupId,
    log: &dyn RaftLog,
    state: &Arc<impl StateStore>,
    pause: Option<Pause>,
    now: Timestamp,
    random: &Random,
    mut marked: impl FnMut(MarkedSaga) -> io::Result<()>,
) -> Result<(), NotRecovered> {
    let (secret, state) = (random.bytes()?, AnyState::new(state.clone()));
    let begin = raft::restore((group, RESTORED), (secret, pause), (log, &state), now, &mut marked)?;
    tracing::info!(%group, node = RESTORED, index = begin.index, term = begin.leader.term, "made a cluster from a backup");
    Ok(())
}

/// As [`restore`], for a sealed state that was handed over. It marks no sagas, and keeps leases and the holders of singletons.
pub fn take_over(
    group: GroupId,
    log: &dyn RaftLog,
    state: &Arc<impl StateStore>,
    now: Timestamp,
) -> Result<(), NotRecovered> {
    let begin = raft::take_over((group, RESTORED), (log, &AnyState::new(state.clone())), now)?;
    tracing::info!(%group, node = RESTORED, index = begin.index, term = begin.leader.term, "took over from a sealed cluster");
    Ok(())
}

/// Makes one Raft group of the new cluster in the empty stores `new`, from the contents of `old`. Each pair is the log and the state.
/// The group takes its ids from the time `now`.
///
/// Fails if the replay of the old log gives another state than the old node had.
pub fn make(
    group: GroupId,
    node: u64,
    old: (Arc<dyn RaftLog>, Arc<impl StateStore>),
    new: (Arc<dyn RaftLog>, Arc<impl StateStore>),
    now: Timestamp,
) -> Result<(), NotRecovered> {
    let checksums = old.0.checksums(group);
    make_with(&checksums, (group, node), old, new, now)
}

/// As [`make`], but takes whatever state the replay gives.
pub fn make_unchecked(
    group: GroupId,
    node: u64,
    old: (Arc<dyn RaftLog>, Arc<impl StateStore>),
    new: (Arc<dyn RaftLog>, Arc<impl StateStore>),
    now: Timestamp,
) -> Result<(), NotRecovered> {
    make_with(&[], (group, node), old, new, now)
}

fn make_with(
    checksums: &[StateChecksum],
    (group, node): (GroupId, u64),
    (old_log, old_state): (Arc<dyn RaftLog>, Arc<impl StateStore>),
    (log, state): (Arc<dyn RaftLog>, Arc<impl StateStore>),
    now: Timestamp,
) -> Result<(), NotRecovered> {
    let begin = raft::recover(
        (group, node),
        (old_log, &AnyState::new(old_state)),
        (&*log, &AnyState::new(state)),
        checksums,
        now,
    )?;
    tracing::info!(%group, node, index = begin.index, term = begin.leader.term, "made a cluster of one voter");
    Ok(())
}
