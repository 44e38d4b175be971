//! The orders of sagas that choose their steps. The id spells the order out, so that a worker, the judge and the reader of a
//! failure all know it: `o-3.gpp.free.risky` has a gift and two plain lines, costs nothing, and needs approval.

use super::ledger::{Ledger, Of};
use super::versions::THANK;
use crate::rng::Rng;

/// The step whose output says whether the order is risky.
pub(super) const SCORE: &str = "score";
/// An optional step that may end in doubt.
pub(super) const OWN: &str = "own";
/// The step that runs only if [`OWN`] has certainly had no effect.
pub(super) const PARTNER: &str = "partner";
/// The lines of a large order: more than may be open at one time.
const MANY: u64 = 34;

/// What an id may say of its order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quirk {
    /// Its total is 0.
    Free,
    /// Its score asks for approval.
    Risky,
    /// Its score lacks the risk, which is an error.
    Unscored,
    /// The optional steps take effect, and their workers never learn of it.
    Silent,
    /// The pivot fails once, and is then declined for good.
    Declined,
}

impl Quirk {
    /// Each with its word, and how many of a hundred orders have it.
    const ALL: [(Quirk, &'static str, u64); 5] = [
        (Quirk::Free, ".free", 25),
        (Quirk::Risky, ".risky", 30),
        (Quirk::Unscored, ".unscored", 8),
        (Quirk::Silent, ".silent", 35),
        (Quirk::Declined, ".declined", 20),
    ];
}

/// An order, as its id spells it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Order<'a> {
    id: &'a str,
    /// A `g` for each gift, a `p` for each plain line.
    lines: &'a str,
}

impl<'a> Order<'a> {
    /// The part of an id that spells a random order.
    pub(super) fn draw(rng: &mut Rng) -> String {
        let lines = if rng.chance(8) { MANY } else { rng.below(4) };
        let lines: String = (0..lines).map(|_| if rng.chance(40) { 'g' } else { 'p' }).collect();
        let quirks: String =
            Quirk::ALL.iter().filter(|(_, _, percent)| rng.chance(*percent)).map(|(_, word, _)| *word).collect();
        format!(".{lines}{quirks}")
    }

    /// `None`: the saga chooses no steps.
    pub(super) fn of(id: &'a str) -> Option<Self> {
        Some(Self { id, lines: id.split_once('.')?.1.split(['.', '-']).next()? })
    }

    pub(super) fn is(self, quirk: Quirk) -> bool {
        Quirk::ALL.iter().any(|(known, word, _)| *known == quirk && self.id.contains(word))
    }

    pub(super) fn lines(self) -> usize {
        self.lines.len()
    }

    /// Plain lines are equal, byte for byte.
    fn line(self, index: usize) -> Option<&'static str> {
        Some(if *self.lines.as_bytes().get(index)? == b'g' {
            r#"{"sku": "mug", "gift": true}"#
        } else {
            r#"{"sku": "tea"}"#
        })
    }

    pub(super) fn input(self) -> String {
        let lines: Vec<_> = (0..self.lines()).filter_map(|index| self.line(index)).collect();
        format!(
            r#"{{"lines": [ {} ], "total": {}}}"#,
            lines.join(" , "),
            if self.is(Quirk::Free) { "0.00" } else { "1e-2" }
        )
    }

    /// The body of the messages of a step.
    pub(super) fn body(self, step: &str) -> Option<String> {
        match split(step) {
            (_, Some(index)) => self.line(index).map(str::to_owned),
            (_, None) => Some(self.input()),
        }
    }

    /// The output of [`SCORE`], with `text` in it.
    pub(super) fn score(self, text: &str) -> String {
        let key = if self.is(Quirk::Unscored) { "rsik" } else { "risk" };
        format!(r#"{{"{key}": "{}", "text": "{text}"}}"#, if self.is(Quirk::Risky) { "high" } else { "low" })
    }

    /// Whether a step that is reached must run, without the engine's conditions. `None`: the ledger cannot tell.
    pub(super) fn wants(self, definition: &str, step: &str, ledger: &Ledger) -> Option<bool> {
        // Whether the saga took a step for done. If no ack was confirmed, one may still have arrived.
        let was_done = |step: String| {
            let page = ledger.page(&(self.id.to_owned(), step));
            (page.acked || page.times == 0 || self.is(Quirk::Silent)).then_some(page.acked)
        };
        match (definition, split(step)) {
            ("lines", ("lines" | "parcels", _)) => Some(self.lines() > 0),
            ("lines", ("wrap", Some(index))) => Some(self.lines.as_bytes().get(index) == Some(&b'g')),
            ("lines", ("card", Some(index))) => was_done(format!("wrap[{index}]")),
            ("lines", ("accept", _)) => Some(self.is(Quirk::Risky) || self.is(Quirk::Unscored)),
            ("lines", ("pay", _)) | ("courier", ("ship", _)) => Some(!self.is(Quirk::Free)),
            ("courier", (PARTNER, _)) => was_done(OWN.to_owned()).map(|was_done| !was_done),
            _ => Some(true),
        }
    }
}

/// The name of a step, and the index of its item.
fn split(step: &str) -> (&str, Option<usize>) {
    step.split_once('[').map_or((step, None), |(name, index)| (name, index.trim_end_matches(']').parse().ok()))
}

/// Whether a step takes effect, and its worker never learns of it.
pub(super) fn is_silent((id, step): &Of) -> bool {
    Order::of(id).is_some_and(|order| order.is(Quirk::Silent)) && [OWN, "wrap", "insure"].contains(&split(step).0)
}

/// Whether a step fails once, and is then declined for good.
pub(super) fn is_declined((id, step): &Of) -> bool {
    Order::of(id).is_some_and(|order| order.is(Quirk::Declined)) && step == "ship"
}

/// Whether a step can be declined for good. One after the pivot must succeed in the end.
pub(super) fn can_be_declined((id, step): &Of) -> bool {
    Order::of(id).is_some() && !["tell", THANK].contains(&split(step).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_spells_its_order() {
        let order = Order::of("o-3.pg.free-lost").expect("an order");
        assert_eq!(order.input(), r#"{"lines": [ {"sku": "tea"} , {"sku": "mug", "gift": true} ], "total": 0.00}"#);
        let wants = |step| order.wants("lines", step, &Ledger::default());
        assert_eq!(["wrap[0]", "wrap[1]", "pay", "ship"].map(wants), [false, true, false, true].map(Some));
        assert_eq!(Order::of("o-3.-lost").map(Order::lines), Some(0));
        assert!(Order::of("o-3-lost").is_none());
    }
}
