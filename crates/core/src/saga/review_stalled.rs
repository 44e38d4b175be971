//! `ReviewSagas`: puts sagas that stand still on the list of those that need a person. It repairs nothing: a person sees first what
//! has gone wrong.

use crate::fault::{Error, Fault};
use crate::query::{SagaPhase, StallReason};
use crate::refs::SagaKey;
use crate::reply::Answered;
use crate::saga::at::At;
use crate::saga::change::find;
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message;
use crate::saga::rule::{self, Next};
use crate::saga::stalled::{self, Stall};
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// Makes the steps at which sagas stand still need a person, who can send them again under their old keys
/// ([`RetryStep`](crate::command::RetryStep)). The leader proposes it for the sagas that its scan has found.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReviewSagas {
    /// The sagas.
    #[prost(message, repeated, tag = "1")]
    pub sagas: Vec<SagaKey>,
}

/// Sagas need a person now.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SagasReviewed {
    /// How many. The others do not stand still, or no longer.
    #[prost(uint32, tag = "1")]
    pub sagas: u32,
}

/// Carries out a `ReviewSagas`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &ReviewSagas) -> Result<Answered, Error> {
    let is_swept = stalled::is_swept(txn)?;
    let mut sagas = 0u32;
    for key in &command.sagas {
        // The next scan finds the others again.
        if txn.is_nearly_full() {
            break;
        }
        let number = match find(txn, key) {
            Ok((number, _)) => number,
            Err(Error::Rejected(_)) => None,
            Err(fault) => return Err(fault),
        };
        let Some(saga) = number.map(|number| Instance::load(txn, number)).transpose()?.flatten() else { continue };
        if let Some(stall) = stalled::look(txn, &saga, is_swept)? {
            review(txn, saga, stall)?;
            sagas = sagas.saturating_add(1);
        }
    }
    Ok(Answered::SagasReviewed(SagasReviewed { sagas }))
}

fn review(txn: &mut Txn<'_>, mut saga: Instance, stall: Stall) -> Result<(), Fault> {
    let text = match stall.reason {
        StallReason::Deadline => "The deadline of the saga is over and had no effect.",
        StallReason::Idle => "The step did not begin.",
        StallReason::StepTime => "The time of the step is over and had no effect.",
        StallReason::Message => "The message of the step is lost.",
    };
    let mut steps: Vec<At> = match stall.open {
        Some(open) => vec![open.at()],
        None if saga.record.open.is_empty() => not_begun(&saga)?.iter().map(At::from).collect(),
        None => saga.record.open.iter().filter(|open| !open.stuck).map(OpenStep::at).collect(),
    };
    steps.sort_unstable();
    for at in steps {
        if let Some(place) = saga.record.open(at).and_then(|open| open.message) {
            message::withdraw(txn, &place)?;
        }
        saga.stick(txn, at, Why { code: "stalled", text })?;
    }
    saga.save(txn)
}

/// The steps that should have begun.
fn not_begun(saga: &Instance) -> Result<Steps, Fault> {
    let position = saga.record.position();
    let next = match saga.phase()? {
        SagaPhase::Compensating => rule::backwards(&saga.graph, &position),
        SagaPhase::Running | SagaPhase::Completed | SagaPhase::Compensated => rule::forwards(&saga.graph, &position),
    };
    Ok(match next {
        Next::Begin(steps) => steps,
        Next::End => Steps::NONE,
    })
}
