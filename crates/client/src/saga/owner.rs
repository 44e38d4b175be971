//! Which saga a record belongs to.
//!
//! Once a saga's `id_retention` is over, its id can start another one, while the inbox still has the records of the first. So each step has
//! an owner record, which tells those sagas apart by their start. The first keeps the plain keys, and each later one gets its own.

use std::time::{Duration, SystemTime};

use ticketrail_proto::v1;

use super::call::Call;
use super::contract::inbox_failed;
use super::inbox::{Inbox, Record, State};
use crate::{TaskError, wire};

/// How far the inbox's clock may be behind the cluster's, in milliseconds. It matters only for records without an owner.
const SKEW_MS: u64 = 3_600_000;
const REUSED: &str = "expected the input of the earlier saga with this id, which this one may repeat, but it has another; \
                      if it is a new saga, start it with another id";

/// What a delivery says about the past of its saga.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SagaTimes {
    pub(super) started_at: Option<SystemTime>,
    repeats_since: Option<SystemTime>,
    repeats_until: Option<SystemTime>,
    input_checksum: u64,
    /// How much time a node for tests has skipped.
    pub(super) skipped: Duration,
    /// A migration has added this undo, or moved it here. Its step may have used another inbox, or none.
    pub(super) new_undo: bool,
    /// With `new_undo`: the step ended without an answer. Otherwise it is done.
    pub(super) step_unknown: bool,
}

impl SagaTimes {
    pub(crate) fn from_wire(delivery: &v1::SagaDelivery) -> Self {
        Self {
            started_at: delivery.started_at.map(|at| wire::some_time(Some(at))),
            repeats_since: delivery.repeats_since.map(|at| wire::some_time(Some(at))),
            repeats_until: delivery.repeats_until.map(|at| wire::some_time(Some(at))),
            input_checksum: delivery.input_checksum.into(),
            skipped: delivery.skipped.and_then(wire::duration).unwrap_or_default(),
            new_undo: delivery.new_undo,
            step_unknown: delivery.step_unknown,
        }
    }
}

/// The owner record of a step. All times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Owner {
    /// The start of the saga that has the plain keys; 0: one that an SDK before 0.4.0 has served.
    first: u64,
    /// The start of the newest saga with this id.
    latest: u64,
    /// When this record was created, on the inbox's clock.
    created: u64,
    /// The checksum of the newest saga's input.
    checksum: u64,
}

impl Owner {
    fn decode(record: &Record) -> Option<Self> {
        let State::Done { result } = &record.state else { return None };
        let mut numbers = str::from_utf8(result).ok()?.split(' ').map(|number| number.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self { first: next()?, latest: next()?, created: next()?, checksum: next().unwrap_or(0) })
    }

    fn encode(self, now: SystemTime) -> Record {
        let result = format!("{} {} {} {}", self.first, self.latest, self.created, self.checksum).into();
        Record { state: State::Done { result }, epoch: 1, changed_at: now }
    }

    /// Notes a saga, and returns the start that its records go by: its own, or that of the saga which it repeats. `None`: it may
    /// be a repeat with a changed input, or a new saga.
    fn enter(&mut self, started: u64, times: &SagaTimes) -> Option<u64> {
        let repeats = times.repeats_since.zip(times.repeats_until).map(|(since, until)| millis(since)..=millis(until));
        if self.latest != started && repeats.is_some_and(|starts| starts.contains(&self.latest)) {
            return (self.checksum == times.input_checksum).then_some(self.latest);
        }
        if started > self.latest {
            (self.latest, self.checksum) = (started, times.input_checksum);
        }
        Some(started)
    }
}

fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Gives `call` the keys of its saga, and changes the record of its step.
pub(super) async fn change_own<T, F>(inbox: &impl Inbox, call: &mut Call, change: F) -> Result<T, TaskError>
where
    T: Send + 'static,
    F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Clone + Send + 'static,
{
    let times = call.context.saga_times();
    let Some(started) = times.started_at.map(millis) else {
        return inbox.change(&call.forward_key, change).await.map_err(inbox_failed);
    };
    let repeats_since = times.repeats_since.map(millis);
    let mut is_taken = false;
    loop {
        let enter = move |record: Option<Record>, now| {
            let new = Owner { first: started, latest: started, created: millis(now), checksum: times.input_checksum };
            let mut owner = record.as_ref().and_then(Owner::decode).unwrap_or(new);
            if is_taken {
                owner.first = 0;
            }
            let origin = owner.enter(started, &times);
            (owner.encode(now), (owner, origin))
        };
        let (owner, origin) = inbox.change(&call.key("saga"), enter).await.map_err(inbox_failed)?;
        // The undo of a refused step must leave the earlier saga's record alone.
        let origin =
            origin.or(call.undo.then_some(started)).ok_or_else(|| TaskError::permanent("SAGA_ID_REUSED", REUSED))?;
        if origin != owner.first {
            call.forward_key = call.key(&format!("do@{origin}"));
            call.idempotency_key = call.key(&format!("{}@{origin}", if call.undo { "undo" } else { "do" }));
            return inbox.change(&call.forward_key, change).await.map_err(inbox_failed);
        }
        // A record that is older than its owner record, and than the saga itself, is that of an earlier saga. One that has
        // failed is as good as none, and older workers must find this saga's record there.
        let earliest = owner.created.min(repeats_since.unwrap_or(started).saturating_sub(SKEW_MS));
        let change = change.clone();
        let unless_taken = move |record: Option<Record>, now| match record {
            Some(record) if record.state != State::Failed && millis(record.changed_at) < earliest => (record, None),
            record => {
                let (record, told) = change(record, now);
                (record, Some(told))
            }
        };
        match inbox.change(&call.forward_key, unless_taken).await.map_err(inbox_failed)? {
            Some(told) => return Ok(told),
            None => is_taken = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
    }

    #[test]
    fn only_a_resent_saga_goes_by_the_start_of_a_recent_one() {
        let mut owner = Owner { first: 100, latest: 100, created: 7, checksum: 1 };
        let plain = SagaTimes { input_checksum: 2, ..SagaTimes::default() };
        let resent = |since| SagaTimes { repeats_since: Some(at(since)), repeats_until: Some(at(999)), ..plain };
        assert_eq!(owner.enter(100, &plain), Some(100));
        assert_eq!(owner.enter(200, &plain), Some(200));
        assert_eq!(owner.enter(100, &plain), Some(100), "a late worker of the first saga");
        assert_eq!(owner.enter(300, &resent(200)), Some(200));
        assert_eq!(owner.enter(900, &resent(201)), Some(900));
        assert_eq!(owner.enter(900, &resent(201)), Some(900), "its next call");
        assert_eq!(
            Owner::decode(&owner.encode(SystemTime::UNIX_EPOCH)),
            Some(Owner { first: 100, latest: 900, created: 7, checksum: 2 })
        );
    }

    #[test]
    fn a_twin_has_the_same_input_and_started_in_time() {
        let mut owner = Owner { first: 100, latest: 100, created: 7, checksum: 1 };
        for (until, input_checksum, origin) in [(100, 2, None), (100, 1, Some(100)), (99, 1, Some(900))] {
            let (repeats_since, repeats_until) = (Some(at(1)), Some(at(until)));
            let times = SagaTimes { repeats_since, repeats_until, input_checksum, ..SagaTimes::default() };
            assert_eq!(owner.enter(900, &times), origin, "{times:?}");
        }
    }
}
