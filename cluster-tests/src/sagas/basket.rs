//! Sagas that choose their steps: a basket has lines, a payment unless it is free, an optional courier with a stand-in, and a
//! pivot that may be declined after an attempt in doubt. They need the newest format.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};
use ticketrail_client::saga::{Call, Definition, Inbox, Participant, Phase, Step};
use ticketrail_client::{Client, Output, TaskError};

use super::judge::{End, Own, ended_otherwise};
use super::ledger::{Deed, What};
use super::partner::Partners;
use super::shape::{BACKOFF, DEADLINE, DONE, UNDONE};
use super::worker::{self, Noting};

/// The name of the definition.
pub(super) const NAME: &str = "basket";
/// The steps that can be undone.
const UNDOABLE: [&str; 5] = ["reserve", "wrap", "pay", "courier", "stand-in"];
/// The pivot.
const CHARGE: &str = "charge";
/// The lines of a large basket: more than may be open at one time.
const MANY: u64 = 35;

/// What goes wrong with a basket, beside the faults of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    None,
    /// The courier refuses at once.
    NoCourier,
    /// The courier takes the job, and never says so.
    SilentCourier,
    /// The last line is out of stock.
    SoldOut,
    /// The charge times out, and is then declined for good.
    Declined,
    /// Its client cancels it.
    Cancelled,
}

/// The input of a saga. It follows from the saga's number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Basket {
    lines: u64,
    is_free: bool,
    pub(super) trouble: Trouble,
}

impl Basket {
    /// The periods have no common factor, so all combinations come.
    pub(super) fn of(number: u64) -> Self {
        let lines = if number % 23 == 4 { MANY } else { number % 4 };
        let trouble = match number % 7 {
            0 => Trouble::NoCourier,
            1 => Trouble::SilentCourier,
            2 if lines > 0 => Trouble::SoldOut,
            3 => Trouble::Declined,
            4 => Trouble::Cancelled,
            _ => Trouble::None,
        };
        Self { lines, is_free: number % 5 == 2, trouble }
    }

    fn is_gift(line: u64) -> bool {
        line % 3 == 1
    }

    /// Lines that are no gift are equal, byte for byte, unless they are sold out.
    pub(super) fn input(self) -> Bytes {
        let line = |line| {
            let sold_out = self.trouble == Trouble::SoldOut && line + 1 == self.lines;
            if Basket::is_gift(line) {
                json!({"sold_out": sold_out, "gift": true})
            } else {
                json!({"sold_out": sold_out})
            }
        };
        let lines: Vec<_> = (0..self.lines).map(line).collect();
        json!({"lines": lines, "total": if self.is_free { 0.0 } else { 0.01 }}).to_string().into()
    }

    /// The steps that its input asks for, in chains: each comes after the one before it.
    fn chains(self) -> Vec<Vec<String>> {
        let pay = || (!self.is_free).then(|| "pay".to_owned());
        let line =
            |line| [Some(format!("reserve[{line}]")), Basket::is_gift(line).then(|| format!("wrap[{line}]")), pay()];
        let lines = (0..self.lines).map(|number| line(number).into_iter().flatten().collect());
        lines.chain([pay().into_iter().collect()]).collect()
    }

    /// What is wrong with its saga; empty: nothing. The arguments are those of [`judge`](super::judge::judge).
    pub(super) fn judge(self, end: End, seen: Option<(Phase, &str)>, deeds: &[&Deed]) -> Vec<String> {
        let mut wrong: BTreeSet<String> = ended_otherwise(end, seen).into_iter().collect();
        let mut check =
            |is_wrong: bool, step: &str, what: &str| wrong.extend(is_wrong.then(|| format!("{step} {what}")));
        let own = |step: &str| Own::of(step, deeds);
        let chains = self.chains();
        let required: BTreeSet<&str> = chains.iter().flatten().map(String::as_str).chain([CHARGE]).collect();
        let couriers = ["courier", "stand-in"];
        for deed in deeds {
            let is_asked_for = required.contains(&*deed.step) || couriers.contains(&&*deed.step);
            check(!is_asked_for, &deed.step, "came to a worker, although it is skipped");
        }
        for step in required.iter().copied().chain(couriers) {
            let own = own(step);
            check(end == End::Done && required.contains(step) && !own.is_in_force(), step, "is not in force");
            check(end != End::Done && own.is_in_force(), step, "is done and was not undone");
            check(own.revived, step, "was asked for after its undo");
            check(own.repeated, step, "was asked for again after its end was noted");
        }
        // Faults may leave any courier in doubt, so each basket may have the stand-in.
        let [courier, stand_in] = couriers.map(own);
        check(end == End::Done && !courier.is_in_force() && !stand_in.is_in_force(), "nobody", "delivers it");
        check(
            self.trouble == Trouble::SilentCourier && courier.is_in_force(),
            "courier",
            "is in doubt and was not undone",
        );
        let asked = deeds.iter().position(|deed| deed.step == "stand-in" && deed.what == What::Asked);
        let is_gone = courier.done.is_none() || courier.undone.is_some_and(|undone| Some(undone) < asked);
        check(asked.is_some() && !is_gone, "stand-in", "was asked while the courier might be on the way");
        for chain in &chains {
            let last = chain.last().into_iter().flat_map(|last| couriers.map(|courier| (&**last, courier)));
            for (before, step) in chain.windows(2).map(|pair| (&*pair[0], &*pair[1])).chain(last) {
                let (earlier, later) = (own(before), own(step));
                let is_early = later.done.is_some() && (earlier.done.is_none() || earlier.done > later.done);
                check(is_early, step, &format!("was done before {before}"));
                check(
                    earlier.undone.is_some() && earlier.undone < later.undone,
                    before,
                    &format!("was undone before {step}"),
                );
            }
        }
        wrong.into_iter().collect()
    }
}

fn queue(step: &str) -> String {
    format!("{NAME}.{step}")
}

fn undo_queue(step: &str) -> String {
    format!("{NAME}.{step}.undo")
}

pub(super) fn definition() -> Definition {
    // Faults cost attempts. They must end no step but the optional one.
    let lasting = |name| Step::queue(name, queue(name)).max_attempts(0).backoff(BACKOFF[0], BACKOFF[1]);
    let step = |name| lasting(name).undo(undo_queue(name));
    Definition::new(NAME)
        .deadline(DEADLINE)
        .cancelled(UNDONE)
        .step(
            Step::each("lines", "input.lines")
                .step(step("reserve"))
                .step(step("wrap").when("has(item.gift) and item.gift")),
        )
        .step(step("pay").when("input.total > 0"))
        .step(step("courier").max_attempts(2).optional())
        .step(step("stand-in").when("steps.courier.failed"))
        .step(lasting(CHARGE).pivot().status(DONE))
}

/// The participant that carries out all steps of baskets, and undoes them.
pub(super) fn participant<I: Inbox>(client: &Client, inbox: I, partners: &Arc<Partners>) -> Participant<Noting<I>> {
    let queues = UNDOABLE.map(|step| (queue(step), Some(undo_queue(step)))).into_iter().chain([(queue(CHARGE), None)]);
    worker::serve(client, queues, inbox, partners, |partners, body, call| async move {
        carry_out(&partners, &body, &call).await
    })
}

async fn carry_out(partners: &Arc<Partners>, body: &Bytes, call: &Call) -> Result<Output, TaskError> {
    let trouble = call.saga.id.parse().map(|number| Basket::of(number).trouble).map_err(TaskError::unavailable)?;
    let is_sold_out = || serde_json::from_slice::<Value>(body).is_ok_and(|item| item["sold_out"] == true);
    match (&*call.step, trouble) {
        _ if call.undo => {}
        _ if is_sold_out() => return Err(TaskError::permanent("SOLD_OUT", "there is none left")),
        ("courier", Trouble::NoCourier) => return Err(TaskError::permanent("REFUSED", "no courier is free")),
        ("courier", Trouble::SilentCourier) => {
            partners.ask(call).await?;
            return Err(TaskError::retry("NO_ANSWER", "the courier hung up"));
        }
        (CHARGE, Trouble::Declined) if call.task.receive_count == 1 => {
            return Err(TaskError::retry("503", "the gateway is busy"));
        }
        (CHARGE, Trouble::Declined) => return Err(call.no_effect("DECLINED", "the bank declined the card")),
        _ => {}
    }
    partners.ask(call).await?;
    Ok(Output::from(call.step.clone()))
}

#[cfg(test)]
mod tests {
    use super::super::judge::tests::{deeds, seen};
    use super::*;

    const LINES: &str = "reserve[0] reserve[1] wrap[1]";

    /// Of a basket with two lines, of which the second is a gift.
    fn wrong(is_free: bool, trouble: Trouble, end: End, rest: &str) -> String {
        let deeds = deeds(NAME, &rest.replace("lines", LINES));
        Basket { lines: 2, is_free, trouble }.judge(end, Some(seen(end)), &deeds.iter().collect::<Vec<_>>()).join("; ")
    }

    #[test]
    fn what_is_right_passes() {
        for (is_free, trouble, end, deeds) in [
            (false, Trouble::None, End::Done, "lines pay courier charge"),
            (true, Trouble::NoCourier, End::Done, "reserve[1] wrap[1] reserve[0] stand-in charge"),
            (false, Trouble::SilentCourier, End::Done, "lines pay courier? courier? -courier stand-in charge"),
            (true, Trouble::Declined, End::Undone, "lines courier -courier -reserve[0] -wrap[1] -reserve[1]"),
            (false, Trouble::SoldOut, End::Undone, "reserve[0] -reserve[0]"),
        ] {
            assert_eq!(wrong(is_free, trouble, end, deeds), "", "{deeds}");
        }
    }

    #[test]
    fn each_broken_rule_is_named() {
        for (trouble, end, deeds, part) in [
            (Trouble::None, End::Done, "lines pay courier charge", "pay came to a worker"),
            (Trouble::None, End::Done, "lines wrap[0] courier charge", "wrap[0] came to a worker"),
            (Trouble::None, End::Done, "reserve[0] reserve[1] courier charge", "wrap[1] is not in force"),
            (Trouble::None, End::Done, "lines -reserve[0] courier charge", "reserve[0] is not in force"),
            (Trouble::None, End::Done, "lines courier -courier charge", "nobody delivers it"),
            (
                Trouble::None,
                End::Done,
                "reserve[1] wrap[1] courier reserve[0] charge",
                "courier was done before reserve[0]",
            ),
            (Trouble::SilentCourier, End::Done, "lines courier? charge", "courier is in doubt"),
            (Trouble::SilentCourier, End::Done, "lines courier? stand-in -courier charge", "stand-in was asked while"),
            (Trouble::Cancelled, End::Undone, "lines -wrap[1] -reserve[1]", "reserve[0] is done and was not undone"),
            (
                Trouble::Cancelled,
                End::Undone,
                "lines -reserve[0] -reserve[1] -wrap[1]",
                "reserve[1] was undone before wrap[1]",
            ),
        ] {
            let wrong = wrong(true, trouble, end, deeds);
            assert!(wrong.contains(part), "{deeds}: {wrong}");
        }
    }
}
