//! The events of an order, and what must come of them. The saga reserves stock, waits for an approval, passes its pivot, waits for
//! the payment, and ships.

use fastrand::Rng;
use ticketrail_proto::v1::{self, SagaPhase, SagaStepState};

pub(super) const PLACED: &str = "Placed";
pub(super) const CANCELLED: &str = "Cancelled";
pub(super) const APPROVED: &str = "Approved";
pub(super) const DECLINED: &str = "Declined";
pub(super) const PAID: &str = "Paid";
pub(super) const BOUNCED: &str = "Bounced";

/// The step after the pivot that `PAID` and `BOUNCED` are for.
pub(super) const PAYMENT: &str = "payment";

/// What the publisher of an order does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Act {
    /// Publishes an event that the saga must take.
    Send(&'static str),
    /// Publishes once more, under a new id, an event that was taken. It must change nothing.
    Repeat(&'static str),
    /// Publishes an event that must become a dead letter with this code.
    Misplace(&'static str, &'static str),
    /// Waits until the payment is in this state.
    Await(SagaStepState),
    /// Reports the payment's failure once more, through the API. It must change nothing.
    FailAgain,
}

/// The story of one order.
#[derive(Debug, Clone)]
pub(super) struct Script {
    pub(super) acts: Vec<Act>,
    /// How the saga must end.
    pub(super) end: SagaPhase,
}

impl Script {
    /// The kinds of stories take turns, so that a few orders have them all.
    pub(super) fn draw(number: u32, rng: &mut Rng) -> Self {
        use Act::{Await, FailAgain, Misplace, Repeat, Send};
        let late = |event| Misplace(event, "TOO_LATE");
        let (acts, end) = match number % 5 {
            // The signals may come before their steps are reached.
            0 => (vec![Send(PLACED), Send(APPROVED), late(DECLINED), Send(PAID), late(BOUNCED)], SagaPhase::Completed),
            // However often the payment fails, nothing ships before it is made.
            1 => {
                let bounces = [Send(BOUNCED), Await(SagaStepState::Stuck), Repeat(BOUNCED), FailAgain, late(CANCELLED)];
                ([&[Send(PLACED), Send(APPROVED)][..], &bounces[..], &[Send(PAID)]].concat(), SagaPhase::Completed)
            }
            2 => (vec![Send(PLACED), Send(DECLINED), late(APPROVED)], SagaPhase::Compensated),
            3 => (vec![Send(PLACED), Send(CANCELLED), late(APPROVED)], SagaPhase::Compensated),
            _ => {
                let begins = [Misplace(APPROVED, "SAGA_NOT_FOUND"), Send(PLACED), Send(APPROVED)];
                (
                    [&begins[..], &[Await(SagaStepState::Live), late(CANCELLED), Send(PAID)]].concat(),
                    SagaPhase::Completed,
                )
            }
        };
        let (mut with_repeats, mut taken) = (Vec::new(), Vec::<&str>::new());
        for act in acts {
            with_repeats.push(act);
            if let Send(event) = act {
                // Once the payment is made, its failure is no repeat any more.
                taken.retain(|before| (*before, event) != (BOUNCED, PAID));
                taken.push(event);
            }
            with_repeats.extend(rng.choice(taken.iter().copied()).filter(|_| rng.bool()).map(Repeat));
        }
        Self { acts: with_repeats, end }
    }
}

/// What the workers of an order have done. They do each thing once, and reserve nothing after the release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Effects {
    pub(super) reserved: bool,
    pub(super) released: bool,
    pub(super) shipped: bool,
    /// Whether `PAID` may have been published.
    pub(super) paid: bool,
}

/// Says which rule does not hold of a saga that has ended.
pub(super) fn judge(script: &Script, saga: &v1::Saga, effects: Effects) -> Result<(), String> {
    let states: Vec<_> = saga.steps.iter().map(|step| (step.name.as_str(), step.state())).collect();
    let Effects { reserved, released, shipped, paid: _ } = effects;
    let is_right = if script.end == SagaPhase::Completed {
        reserved && !released && shipped && states.iter().all(|(_, state)| *state == SagaStepState::Done)
    } else {
        (released || !reserved) && !shipped
    };
    if is_right && saga.phase() == script.end && saga.given_up == 0 {
        return Ok(());
    }
    Err(format!("expected {script:?}, but the saga is {:?} with {states:?} and {effects:?}", saga.phase()))
}
