//! `DeleteSchedule`. A run that has started goes on.

use crate::empty::Empty;
use crate::fault::Error;
use crate::refs::ScheduleRef;
use crate::reply::Answered;
use crate::schedule::find;
use crate::state::Txn;

/// Deletes a schedule. The message of an unfinished run stays on its queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteSchedule {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub schedule: Option<ScheduleRef>,
}

/// Carries out a `DeleteSchedule`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &DeleteSchedule) -> Result<Answered, Error> {
    find(txn, command.schedule.as_ref())?.delete(txn);
    txn.header.schedules = txn.header.schedules.saturating_sub(1);
    Ok(Answered::ScheduleDeleted(Empty {}))
}
