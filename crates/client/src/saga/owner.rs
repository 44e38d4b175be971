//! Which saga a record belongs to.
//!
//! Once a saga's retention is over, its id can start another one, while the inbox still has the records of the first. So each step has
//! an owner record, which tells those sagas apart by their start. The first keeps the plain keys, and each later one gets its own.

use std::time::{Duration, SystemTime};

use ticketrail_proto::v1;

use super::call::Call;
use super::inbox::{Inbox, InboxError, Record, State};
use crate::wire;

/// How far the inbox's clock may be behind the cluster's, in milliseconds. It matters only for records without an owner.
const SKEW_MS: u64 = 3_600_000;

/// The times that come with the message of a saga. A server before 0.4.0 gives none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SagaTimes {
    pub(super) started_at: Option<SystemTime>,
    repeats_since: Option<SystemTime>,
    /// How much time a node for tests has skipped.
    pub(super) skipped: Duration,
}

impl SagaTimes {
    pub(crate) fn from_wire(delivery: &v1::SagaDelivery) -> Self {
        Self {
            started_at: delivery.started_at.map(|at| wire::some_time(Some(at))),
            repeats_since: delivery.repeats_since.map(|at| wire::some_time(Some(at))),
            skipped: delivery.skipped.and_then(wire::duration).unwrap_or_default(),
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
}

impl Owner {
    fn decode(record: &Record) -> Option<Self> {
        let State::Done { result } = &record.state else { return None };
        let mut numbers = str::from_utf8(result).ok()?.split(' ').map(|number| number.parse().ok());
        Some(Self { first: numbers.next()??, latest: numbers.next()??, created: numbers.next()?? })
    }

    fn encode(self, now: SystemTime) -> Record {
        let result = format!("{} {} {}", self.first, self.latest, self.created).into();
        Record { state: State::Done { result }, epoch: 1, changed_at: now }
    }

    /// Notes a saga, and returns the start that its records go by: its own, or that of the saga which it repeats.
    fn enter(&mut self, started: u64, repeats_since: Option<u64>) -> u64 {
        let origin = if repeats_since.is_some_and(|since| self.latest >= since) { self.latest } else { started };
        self.latest = self.latest.max(origin);
        origin
    }
}

fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Gives `call` the keys of its saga, and changes the record of its step.
pub(super) async fn change_own<T, F>(inbox: &impl Inbox, call: &mut Call, change: F) -> Result<T, InboxError>
where
    T: Send + 'static,
    F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Copy + Send + 'static,
{
    let times = call.context.saga_times();
    let Some(started) = times.started_at.map(millis) else { return inbox.change(&call.forward_key, change).await };
    let repeats_since = times.repeats_since.map(millis);
    let mut is_taken = false;
    loop {
        let enter = move |record: Option<Record>, now| {
            let new = Owner { first: started, latest: started, created: millis(now) };
            let mut owner = record.as_ref().and_then(Owner::decode).unwrap_or(new);
            if is_taken {
                owner.first = 0;
            }
            let origin = owner.enter(started, repeats_since);
            (owner.encode(now), (owner, origin))
        };
        let (owner, origin) = inbox.change(&call.key("saga"), enter).await?;
        if origin != owner.first {
            call.forward_key = call.key(&format!("do@{origin}"));
            call.idempotency_key = call.key(&format!("{}@{origin}", if call.undo { "undo" } else { "do" }));
            return inbox.change(&call.forward_key, change).await;
        }
        // A record that is older than its owner record, and than the saga itself, is that of an earlier saga. One that has
        // failed is as good as none, and older workers must find this saga's record there.
        let earliest = owner.created.min(repeats_since.unwrap_or(started).saturating_sub(SKEW_MS));
        let unless_taken = move |record: Option<Record>, now| match record {
            Some(record) if record.state != State::Failed && millis(record.changed_at) < earliest => (record, None),
            record => {
                let (record, told) = change(record, now);
                (record, Some(told))
            }
        };
        match inbox.change(&call.forward_key, unless_taken).await? {
            Some(told) => return Ok(told),
            None => is_taken = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resent_saga_goes_by_the_start_of_a_recent_one() {
        let mut owner = Owner { first: 100, latest: 100, created: 7 };
        assert_eq!(owner.enter(100, None), 100);
        assert_eq!(owner.enter(200, None), 200);
        assert_eq!(owner.enter(100, None), 100, "a late worker of the first saga");
        assert_eq!(owner.enter(300, Some(200)), 200);
        assert_eq!(owner.enter(900, Some(201)), 900);
        assert_eq!(owner.enter(900, Some(201)), 900, "its next call");
        assert_eq!(
            Owner::decode(&owner.encode(SystemTime::UNIX_EPOCH)),
            Some(Owner { first: 100, latest: 900, created: 7 })
        );
    }
}
