//! A replay to the end of the archive, to a time, or to a position.

use std::ops::ControlFlow;

use super::{Cause, End, Pass, Progress, Replay, Replica, Until};
use crate::archiver::IDLE;
use crate::chunk::{Chunk, index_after};
use crate::{Error, Position, text};

impl<R: Replica> Replay<'_, R> {
    /// Replays until the target, and says why it has ended. With `accept_loss`, a gap or damage may stand for [`Until::End`].
    pub async fn restore(&mut self, until: Until, accept_loss: bool) -> Result<Progress, Error> {
        let end = match until {
            Until::End => {
                let obstacle = self.catch_up().await?;
                self.end_at(obstacle, accept_loss)?
            }
            Until::Time(until_ms) => {
                self.run(Some(until_ms)).await?;
                match self.purge {
                    Some(at) => End::new(
                        Cause::Position,
                        format!("position {at}, the first purge or deletion of a queue at that time"),
                    ),
                    None => End::new(Cause::Time, "the time that was asked for"),
                }
            }
            Until::Position(position) => {
                self.run_to(position).await?;
                End::new(Cause::Position, format!("position {position}"))
            }
        };
        Ok(self.progress.ended(end))
    }

    /// Replays to the end, from a newer base if that leads further. Returns the obstacle that no base leads past.
    pub(crate) async fn catch_up(&mut self) -> Result<Option<Error>, Error> {
        loop {
            let obstacle = match self.repeat(async |replay| replay.pass(None, true).await).await {
                // A newer base may not need the chunk that the store cannot read.
                Err(error) if error.is_of_store() && self.archive.answers().await => match self.rebase(false).await {
                    Ok(true) => continue,
                    Ok(false) | Err(_) => return Err(error),
                },
                ended => ended?,
            };
            match self.rebase(obstacle.is_none()).await {
                Ok(true) => {}
                Ok(false) => return Ok(obstacle),
                Err(error) if error.is_obstacle() => return Ok(obstacle.or(Some(error))),
                Err(error) => return Err(error),
            }
        }
    }

    /// Refuses to end at an obstacle, unless the loss is accepted.
    pub(crate) fn end_at(&self, obstacle: Option<Error>, accept_loss: bool) -> Result<End, Error> {
        let Some(obstacle) = obstacle else { return Ok(End::at(None)) };
        let obstacle = obstacle.reword(|text| format!("{text}; chunks left behind: {}", self.progress.unread()));
        if !accept_loss {
            return Err(obstacle);
        }
        self.patience.monitor.log(&format!("warning: {obstacle}"));
        Ok(End::at(Some(&obstacle)))
    }

    /// Replays each chain to its end, or stops it before the entry that brings its cluster time to `until_ms`. If a queue was purged
    /// in that millisecond, its chain stops just before the purge.
    ///
    /// Without `until_ms`, a chain may end at a gap, which is returned. Any other obstacle before the target is an error.
    pub async fn run(&mut self, until_ms: Option<u64>) -> Result<Option<Error>, Error> {
        match (self.repeat(async |replay| replay.pass(until_ms, true).await).await?, until_ms) {
            (Some(gap @ Error::Gap(_)), None) => Ok(Some(gap)),
            (Some(obstacle), _) => Err(obstacle),
            (None, Some(until_ms)) if self.progress.until_ms < until_ms => Err(Error::NotFound(format!(
                "expected the archive to reach {}, but it ends at {}",
                text::time(until_ms),
                text::time(self.progress.until_ms)
            ))),
            (None, Some(_) | None) => Ok(None),
        }
    }

    /// Stops one Raft group before a position, and the others at the time of that entry.
    async fn run_to(&mut self, position: Position) -> Result<(), Error> {
        let pass = async |replay: &mut Self| {
            Ok(Pass {
                has_more: replay.advance(position.group, Until::Position(position), true).await?,
                obstacle: None,
            })
        };
        self.repeat(pass).await.map_err(|error| self.with_last_time(position.group, error))?;
        if !self.stopped.contains(&position.group) {
            return Err(Error::NotFound(format!(
                "expected the archive to reach position {position}, but it ends earlier"
            )));
        }
        self.run(Some(self.reached(position.group))).await.map(drop)
    }

    /// Makes passes until there is no more, and returns the last one's obstacle. Each chunk that is read renews the patience.
    async fn repeat(&mut self, pass: impl AsyncFn(&mut Self) -> Result<Pass, Error>) -> Result<Option<Error>, Error> {
        let patience = self.patience.clone();
        loop {
            let before = self.progress.cursors.clone();
            let attempt = async || match pass(self).await {
                Err(error) if error.is_of_store() && self.progress.cursors != before => {
                    Ok(Pass { has_more: true, obstacle: None })
                }
                result => result,
            };
            if let Pass { has_more: false, obstacle } = patience.retry(attempt).await? {
                return Ok(obstacle);
            }
        }
    }

    /// Goes on from a stop in `chunk` to a purge in the same millisecond, if there is one. Whoever names that time wants all that the
    /// purge has removed.
    pub(super) async fn go_on_to_purge(&mut self, chunk: Chunk, at_ms: u64) -> Result<(), Error> {
        let Chunk { mut header, mut entries } = chunk;
        let next = index_after(self.replica.applied(header.group)?);
        entries.retain(|entry| entry.id.index >= next);
        let position = loop {
            match self.replica.find_purge(header.group, &entries, at_ms)? {
                ControlFlow::Break(Some(position)) => break position,
                ControlFlow::Continue(()) if header.until_ms < at_ms + text::millis(IDLE) => {}
                ControlFlow::Break(None) | ControlFlow::Continue(()) => return Ok(()),
            }
            match self.archive.chain(header.group).read(header.number + 1).await {
                Ok(Some((chunk, _))) if !chunk.header.is_gap => {
                    header = chunk.header;
                    entries.extend(chunk.entries);
                }
                Err(error) if !error.is_obstacle() => return Err(error),
                Ok(_) | Err(_) => return Ok(()),
            }
        };
        self.replica.apply(header.group, &entries, Until::Position(position))?;
        self.purge.get_or_insert(position);
        Ok(())
    }
}
