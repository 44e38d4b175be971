//! Asks for the quotas of a client before the node does anything for it.
//!
//! Each node counts the requests of its own clients. What a command creates is counted in the state. Until that command is done, the
//! next one of the same client that creates such things waits at this node. Through several nodes at one time, a client can pass its
//! quota by a few things.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::query::{Census, Counted};
use ticketrail_core::{Answer, Command, Query};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{sleep_until, timeout_at};

use crate::call::quota::{Creation, OverQuota, Room};
use crate::call::{CallError, Freshness, Guard};
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// How long a count is used. A refusal always counts again. With a quota of 100,000, a count takes some 50 ms.
const FRESH: Duration = Duration::from_secs(1);

/// A client's turn to create things.
pub(crate) type Turn = OwnedMutexGuard<Option<Room>>;

/// Whether a request must have an answer that is true of its earlier attempts, too, and until when it can wait.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Patience {
    /// An earlier attempt may have had an effect.
    pub(crate) repeat: bool,
    /// How long the caller waits.
    pub(crate) timeout: Duration,
}

impl Shared {
    /// Takes a request from the rates of a client. A refusal would say that nothing happened, so a repeat waits for its place instead.
    pub(crate) async fn take(
        &self,
        Patience { repeat, timeout }: Patience,
        take: impl Fn(Instant) -> Result<(), OverQuota>,
    ) -> Result<(), CallError> {
        let deadline = self.config.clock.now() + timeout;
        loop {
            let now = self.config.clock.now();
            let Err(over) = take(now) else { return Ok(()) };
            if !repeat {
                return Err(over.into());
            }
            let again = now + over.retry_after.unwrap_or_default();
            if again >= deadline {
                return Err(CallError::Unknown);
            }
            sleep_until(again).await;
        }
    }

    /// Checks what a command would create against the quotas of the client. Keep the turns until the command is done.
    pub(crate) async fn take_turns(
        self: &Arc<Self>,
        groups: &RaftGroups,
        guard: &dyn Guard,
        command: &Command,
        patience: Patience,
    ) -> Result<Vec<Turn>, CallError> {
        let turns = self.turns(groups, guard.creations(command), patience).await;
        turns.map_err(|error| self.final_error(error, patience.repeat))
    }

    /// Checks all that these commands would create, together, against the quotas of the client.
    pub(crate) async fn fit_together(
        self: &Arc<Self>,
        groups: &RaftGroups,
        guard: &dyn Guard,
        commands: &[Command],
        patience: Patience,
    ) -> Result<(), CallError> {
        let mut by_kind: Vec<Creation> = Vec::new();
        for creation in commands.iter().flat_map(|command| guard.creations(command)) {
            match by_kind.iter_mut().find(|known| known.census.kind == creation.census.kind) {
                Some(known) => {
                    known.census.used.extend(creation.census.used);
                    known.census.auto_create &= creation.census.auto_create;
                }
                None => by_kind.push(creation),
            }
        }
        let turns = self.turns(groups, by_kind, patience).await;
        turns.map(drop).map_err(|error| self.final_error(error, patience.repeat))
    }

    async fn turns(
        self: &Arc<Self>,
        groups: &RaftGroups,
        creations: Vec<Creation>,
        Patience { repeat, timeout }: Patience,
    ) -> Result<Vec<Turn>, CallError> {
        let mut turns = Vec::new();
        let deadline = self.config.clock.now() + timeout;
        for creation in creations {
            let only_used = Census { among: Vec::new(), ..creation.census.clone() };
            // Nearly all messages go to queues that exist, and this node knows most of them.
            if self.count(only_used.clone(), Freshness::StaleOk).await?.missing == 0 {
                continue;
            }
            let Ok(mut turn) = timeout_at(deadline, creation.turns.0.clone().lock_owned()).await else {
                return Err(CallError::Overloaded { queued_bytes: self.queue.bytes() });
            };
            let Counted { missing, .. } = self.count(only_used, Freshness::Linearizable).await?;
            if missing == 0 {
                continue;
            }
            let now = self.config.clock.now();
            let known = turn.filter(|room| now.saturating_duration_since(room.counted_at) < FRESH);
            let room = match known.filter(|room| room.left >= missing) {
                Some(room) => room,
                None => groups.room(&creation, missing, repeat).await?,
            };
            *turn = Some(Room { left: room.left - missing, ..room });
            turns.push(turn);
        }
        Ok(turns)
    }

    async fn count(self: &Arc<Self>, census: Census, freshness: Freshness) -> Result<Counted, CallError> {
        let (answer, _) = self.query(Query::Count(Box::new(census)), freshness).await?;
        let Answer::Counted(counted) = answer else { return Err(self.unknown()) };
        Ok(counted)
    }
}

impl RaftGroups {
    /// Counts the room for `missing` things, in all Raft groups. Returns an error if they do not fit.
    async fn room(&self, creation: &Creation, missing: u64, repeat: bool) -> Result<Room, CallError> {
        let counted_at = self.first.config.clock.now();
        let mut existing = 0;
        for shared in self.running() {
            existing += shared.count(creation.census.clone(), Freshness::StaleOk).await?.existing;
        }
        let left = creation.census.most.saturating_sub(existing);
        if left >= missing {
            return Ok(Room { counted_at, left });
        }
        if repeat {
            // The earlier attempt may still be on its way.
            return Err(CallError::Unknown);
        }
        Err((creation.refuse)(Counted { missing, existing }, counted_at).into())
    }
}
