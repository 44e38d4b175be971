//! Pages through the sagas of a migration, and sends each page.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use ticketrail_client::Error;
use ticketrail_client::saga::{Migration, Phase, SagaInfo};

use super::risk::Risk;
use super::tally::{Left, Tally};
use crate::clock;
use crate::look::Look;
use crate::pages::saga;
use crate::pages::stuck::Cause;
use crate::problem::is_denied;

/// How many pages one request reads, even if none has a saga to move.
const PAGES: usize = 200;
/// After this time a request begins no further page, so that it answers before a proxy gives up.
const TIME: Duration = Duration::from_secs(5);

/// Which sagas of a definition.
pub(super) enum Scope {
    One { id: String, is_shadow: bool },
    Stuck(Cause),
    All,
}

/// What a dry run has met. The migration leaves all else alone.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Seen {
    /// The versions of the sagas.
    pub(super) versions: BTreeSet<u32>,
    /// When the last saga of a group got stuck. `None`: the time does not matter.
    pub(super) stuck_until: Option<SystemTime>,
}

/// What a walk is for.
pub(super) struct Task<'a> {
    pub(super) look: &'a Look,
    pub(super) definition: &'a str,
    pub(super) scope: &'a Scope,
    pub(super) to: u32,
    /// A saga that has moved since this migration stays.
    pub(super) last_migration: u64,
    /// `None`: it is a dry run.
    pub(super) confirmed: Option<&'a Seen>,
    pub(super) allowed: &'a [Risk],
    pub(super) reason: &'a str,
}

/// How far a dry run or a migration has come.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Walk {
    /// Running sagas come first. So one that begins to compensate meanwhile is not missed.
    is_past_running: bool,
    /// The token of the next page.
    after: String,
    pub(super) is_finished: bool,
    /// How many sagas the pages had, whatever their version.
    pub(super) listed: u64,
    pub(super) seen: Seen,
    pub(super) tally: Tally,
    /// Whether a call has failed that may have moved sagas.
    pub(super) has_lost_answers: bool,
}

impl Walk {
    /// Goes on until `most` sagas are sent, or the request has done its share. After an error, the next call repeats the page.
    pub(super) async fn advance(&mut self, task: &Task<'_>, most: usize) -> Result<(), Error> {
        let (begun, mut sent) = (clock::tick(), 0);
        for _ in 0..PAGES {
            if self.is_finished || sent >= most || clock::tick().saturating_duration_since(begun) > TIME {
                break;
            }
            sent += self.page(task, Migration::BATCH.min(most - sent)).await?;
        }
        Ok(())
    }

    /// Handles the next page, and returns how many of its sagas it has sent. A page that fails is not counted.
    async fn page(&mut self, task: &Task<'_>, size: usize) -> Result<usize, Error> {
        let (sagas, next) = self.list(task, size).await?;
        let (listed, mut tally) = (sagas.len() as u64, self.tally.clone());
        let mut chosen = Vec::new();
        for (saga, stuck_at) in task.members(sagas).await? {
            let is_unseen = |seen: &Seen| {
                !seen.versions.contains(&saga.version) || seen.stuck_until.is_some_and(|until| stuck_at > Some(until))
            };
            if saga.version > task.to {
                tally.leave(Left::Newer, &saga.key.id, saga.shadow);
            } else if task.confirmed.is_some_and(is_unseen) {
                tally.leave(Left::Unseen, &saga.key.id, saga.shadow);
            } else {
                self.seen.versions.insert(saga.version);
                self.seen.stuck_until = self.seen.stuck_until.max(stuck_at);
                chosen.push(saga);
            }
        }
        chosen.sort_by_key(|saga| (saga.shadow, saga.version));
        for batch in chosen.chunk_by(|one, other| (one.shadow, one.version) == (other.shadow, other.version)) {
            if let Err(error) = task.send(batch, &mut tally).await {
                // A batch can take several calls, and the error is only that of the last.
                self.has_lost_answers |= task.confirmed.is_some() && !is_denied(&error);
                return Err(error);
            }
        }
        (self.tally, self.listed) = (tally, self.listed + listed);
        self.is_finished = next.is_none() && (self.is_past_running || matches!(task.scope, Scope::One { .. }));
        self.is_past_running |= next.is_none();
        self.after = next.unwrap_or_default();
        Ok(chosen.len())
    }

    /// The next sagas, and the token of those after them.
    async fn list(&self, task: &Task<'_>, size: usize) -> Result<(Vec<SagaInfo>, Option<String>), Error> {
        let phase = if self.is_past_running { Phase::Compensating } else { Phase::Running };
        let list = task.look.client.saga(task.definition).list().phase(phase).page_size(size as u32).after(&self.after);
        let page = match task.scope {
            Scope::One { id, is_shadow } => {
                return Ok((vec![saga::of_definition(task.look, task.definition, *is_shadow).get(id).await?], None));
            }
            Scope::Stuck(_) => list.stuck().await?,
            Scope::All => list.await?,
        };
        Ok((page.sagas, page.next))
    }
}

impl Task<'_> {
    /// The sagas of a page that belong to the scope and lack the target version. Those of a group have the time at which they got stuck.
    async fn members(&self, mut sagas: Vec<SagaInfo>) -> Result<Vec<(SagaInfo, Option<SystemTime>)>, Error> {
        sagas.retain(|saga| saga.version != self.to);
        Ok(match self.scope {
            Scope::Stuck(cause) => {
                cause.among(self.look, sagas).await?.into_iter().map(|(saga, since)| (saga, Some(since))).collect()
            }
            Scope::One { .. } | Scope::All => sagas.into_iter().map(|saga| (saga, None)).collect(),
        })
    }

    /// Sends sagas of one version, all shadows or none, and counts the results. The client sends the rest again after a short answer.
    async fn send(&self, batch: &[SagaInfo], tally: &mut Tally) -> Result<(), Error> {
        let Some(&SagaInfo { shadow: is_shadow, version, .. }) = batch.first() else { return Ok(()) };
        let ids = Vec::from_iter(batch.iter().map(|saga| saga.key.id.clone()));
        let migration = Migration::new(self.definition, self.to).only_from(version).unmoved_since(self.last_migration);
        let migration = if is_shadow { migration.shadow() } else { migration };
        let migration = self.allowed.iter().fold(migration, |migration, risk| risk.allow(migration));
        let (client, migration) = match self.confirmed {
            Some(_) => (self.look.changer(), migration.reason(self.reason)),
            None => (self.look.client.clone(), migration.dry_run()),
        };
        for result in client.admin().migrate_sagas(&migration, ids).await? {
            tally.add(result, is_shadow);
        }
        Ok(())
    }
}
