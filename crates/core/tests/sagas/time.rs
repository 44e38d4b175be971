//! How time passes in a world: what leaders do, and shortcuts for histories that are too long to look at after every entry.

use bytes::Bytes;
use ticketrail_core::command::{Command, Expire, ExpiredLease, Tick};
use ticketrail_core::{Effect, Entry, MarkedSaga, MarkedSagas, Request, RestoreStep, Timestamp, limits, mark_sagas};

use crate::sagas::compare;
use crate::sagas::world::{BEFORE_CHECKS, World, replayed};

impl World {
    pub(crate) fn tick_once(&mut self) -> Result<(), String> {
        self.play(Command::Tick(Tick {}))?.map_err(|refusal| format!("{refusal:?}"))?;
        Ok(())
    }

    /// Ends the leases that are over.
    pub(crate) fn expire_leases(&mut self) -> Result<(), String> {
        let leases: Vec<ExpiredLease> = self
            .leases()?
            .into_iter()
            .filter(|lease| lease.deadline.0 <= self.now.lease)
            .map(|lease| ExpiredLease {
                queue: lease.queue.0,
                sequence: lease.sequence,
                granted_index: lease.granted_index,
            })
            .collect();
        if !leases.is_empty() {
            self.play(Command::Expire(Expire { leases }))?.map_err(|refusal| format!("{refusal:?}"))?;
        }
        Ok(())
    }

    /// Lets time pass on both clocks, as it does under a leader that works.
    pub(crate) fn pass(&mut self, ms: u64) -> Result<(), String> {
        let mut left = ms;
        while left > 0 {
            let step = left.min(limits::CLOCK_STEP_MS);
            left -= step;
            self.stamp = self.now.cluster + step;
            self.tick_until_quiet()?;
            self.expire_leases()?;
        }
        Ok(())
    }

    /// The sweeps too.
    pub(crate) fn tick_until_quiet(&mut self) -> Result<(), String> {
        for _ in 0..100 {
            self.tick_once()?;
            if !self.effects.contains(&Effect::TickAgain) {
                return Ok(());
            }
        }
        Err("a hundred ticks, and still something is due".into())
    }

    /// The cluster is lost, and restored as it is now, `ms` later. Returns the marked sagas. Time stands still until an `outage`.
    pub(crate) fn restore(&mut self, ms: u64) -> Result<Vec<MarkedSaga>, String> {
        self.play(Command::UseFormat(BEFORE_CHECKS))?.map_err(|refusal| format!("{refusal:?}"))?;
        self.transcript.push(format!("restore, {ms} ms later"));
        let (now, at) = (self.now, self.now.cluster + ms);
        let (mut marked, mut from) = (Vec::new(), Some(Bytes::new()));
        while let Some(key) = from {
            let MarkedSagas { writes, sagas, next } =
                mark_sagas(&self.view, &key, 2, Timestamp(at)).map_err(|fault| fault.to_string())?;
            self.view.commit(&writes);
            marked.extend(sagas);
            from = next;
        }
        marked.sort_by(|one, other| one.key.cmp(&other.key));
        (self.restored, self.restored_at) = ((self.view.clone(), self.log.len()), at);
        if self.is_modelled {
            let mut expected: Vec<_> =
                self.sagas.iter_mut().filter_map(|saga| Some((saga.key.clone(), saga.is_restored(at, now)?))).collect();
            expected.sort();
            compare::equal(
                "marked sagas",
                &expected,
                &marked.iter().map(|saga| (saga.key.clone(), saga.overdue)).collect(),
            )?;
            marked.iter().for_each(|saga| self.ledger.marked(&saga.key));
            compare::all(self)?;
        }
        ticketrail_core::invariants::check_all(&self.view)?;
        let leases =
            RestoreStep::EndLeases.commands(&self.view, &Bytes::new(), 1_000).map_err(|fault| fault.to_string())?;
        for command in leases.requests.into_iter().filter_map(|request| request.command) {
            self.play(command)?.map_err(|refusal| format!("{refusal:?}"))?;
        }
        Ok(marked)
    }

    /// There is no leader for some time; then there is a new one.
    pub(crate) fn outage(&mut self, ms: u64) -> Result<(), String> {
        self.term += 1;
        self.stamp = self.now.cluster + ms;
        self.tick_once()
    }

    /// The model explains every answer, but what queries show is compared only at the end.
    pub(crate) fn unwatched(&mut self, play: impl FnOnce(&mut World) -> Result<(), String>) -> Result<(), String> {
        self.is_watched = false;
        play(self)?;
        self.is_watched = true;
        self.tick_once()
    }

    /// Lets time pass in which the model expects nothing to happen. The last tick shows whether anything did.
    pub(crate) fn idle(&mut self, ms: u64) -> Result<(), String> {
        let until = self.now.cluster + ms;
        while self.stamp < until {
            self.stamp = until.min(self.stamp + limits::CLOCK_STEP_MS);
            let tick = Entry::new(Timestamp(self.stamp), vec![Request::anonymous(Command::Tick(Tick {}))]);
            self.log.push((self.next(), tick));
            self.view = replayed(std::mem::take(&mut self.view), &self.log[self.log.len() - 1..])?;
        }
        if self.next_timer().is_some_and(|due| due <= until) {
            return Err("expected nothing to be due in that time".into());
        }
        self.tick_once()
    }
}
