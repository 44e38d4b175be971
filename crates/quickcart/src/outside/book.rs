//! What a company remembers: what it holds under which key. Its ledger has a line for each request.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use ticketrail_demo::orders::Order;

use super::{Answer, Name};

/// CDs of one title on the shelf. The warehouse refuses a line with more.
pub(crate) const SHELF: u32 = 14;

/// Of a thousand shoppers, how many close their card before the gateway can give the money back. Then a person has to help.
pub(crate) const CARDS_CLOSED: u64 = 20;

/// One request and its effect. The audit reads nothing else of a company.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// When, in nanoseconds of the machine's monotonic clock.
    pub(crate) at_ns: u64,
    /// The order.
    pub(crate) order: String,
    /// The line of the order; 0 for all companies but the warehouse.
    #[serde(default)]
    pub(crate) line: u32,
    /// The key of the request.
    pub(crate) key: String,
    /// What happened.
    pub(crate) effect: Effect,
    /// Whether the company answered.
    pub(crate) answered: bool,
}

/// The effect of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Effect {
    /// Something is held from now on.
    Held,
    /// It is released.
    Released,
    /// There was nothing to release. From now on, nothing can be held under this key.
    Barred,
    /// The same had been asked before: nothing happened.
    Repeated,
    /// Refused for good: nothing happened.
    Refused,
    /// Not now: nothing happened.
    Busy,
}

/// What a company knows about a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Known {
    Held,
    Released,
    Barred,
}

/// The memory of a company.
#[derive(Debug)]
pub(crate) struct Book {
    name: Name,
    known: BTreeMap<String, Known>,
}

impl Book {
    /// The memory of a company with this ledger.
    pub(crate) fn new(name: Name, ledger: &[Entry]) -> Self {
        let mut book = Self { name, known: BTreeMap::new() };
        for entry in ledger {
            book.note(&entry.key, entry.effect);
        }
        book
    }

    /// Whether something is held under this key, or was.
    pub(crate) fn knows(&self, key: &str) -> bool {
        matches!(self.known.get(key), Some(Known::Held | Known::Released))
    }

    /// Holds something for an order. If the company is `busy`, it does nothing new.
    pub(crate) fn hold(&mut self, key: &str, order: &Order, busy: bool) -> (Effect, Answer) {
        let (effect, answer) = match self.known.get(key) {
            Some(Known::Held) => (Effect::Repeated, Answer::Yes),
            Some(Known::Released | Known::Barred) => refused("RELEASED", "it was released before"),
            None if busy => (Effect::Busy, Answer::Busy(self.busy().to_owned())),
            None => match self.objection(order) {
                Some((code, text)) => refused(code, text),
                None => (Effect::Held, Answer::Yes),
            },
        };
        self.note(key, effect);
        (effect, answer)
    }

    /// Releases what is held under this key. If the company is `busy`, it does nothing new.
    pub(crate) fn release(&mut self, key: &str, order: &Order, busy: bool) -> (Effect, Answer) {
        let (effect, answer) = match self.known.get(key) {
            Some(Known::Released | Known::Barred) => (Effect::Repeated, Answer::Yes),
            _ if busy => (Effect::Busy, Answer::Busy(self.busy().to_owned())),
            Some(Known::Held) if self.keeps(order) => {
                refused("CARD_CLOSED", "the card was closed, so a person has to give the money back")
            }
            Some(Known::Held) => (Effect::Released, Answer::Yes),
            None => (Effect::Barred, Answer::Yes),
        };
        self.note(key, effect);
        (effect, answer)
    }

    fn note(&mut self, key: &str, effect: Effect) {
        let known = match effect {
            Effect::Held => Known::Held,
            Effect::Released => Known::Released,
            Effect::Barred => Known::Barred,
            Effect::Repeated | Effect::Refused | Effect::Busy => return,
        };
        self.known.insert(key.to_owned(), known);
    }

    /// Why the company can never hold anything for this order.
    fn objection(&self, order: &Order) -> Option<(&'static str, &'static str)> {
        match self.name {
            Name::Warehouse if order.items > SHELF => Some(("SOLD_OUT", "the shelf does not hold as many")),
            Name::Gateway if order.cents == 0 => Some(("NOTHING_TO_CHARGE", "the order's total is zero")),
            Name::Warehouse | Name::Gateway | Name::Store | Name::Couriers | Name::Mail => None,
        }
    }

    /// Whether the company cannot release what it holds for this order.
    fn keeps(&self, order: &Order) -> bool {
        self.name == Name::Gateway && order.is_among(CARDS_CLOSED, "card closed")
    }

    fn busy(&self) -> &'static str {
        match self.name {
            Name::Couriers => "no courier is free",
            Name::Warehouse | Name::Gateway | Name::Store | Name::Mail => "too many requests at the moment",
        }
    }
}

fn refused(code: &str, text: &str) -> (Effect, Answer) {
    (Effect::Refused, Answer::Refused(code.to_owned(), text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order() -> Order {
        Order {
            order: "CD-00001".to_owned(),
            customer: "1".to_owned(),
            placed_on: "1997-01-01".to_owned(),
            items: 1,
            cents: 1_177,
        }
    }

    #[test]
    fn a_repeat_has_no_effect() {
        let (mut book, order) = (Book::new(Name::Gateway, &[]), order());
        assert_eq!(book.hold("k", &order, false), (Effect::Held, Answer::Yes));
        assert_eq!(book.hold("k", &order, false), (Effect::Repeated, Answer::Yes));
        assert_eq!(book.release("k", &order, false), (Effect::Released, Answer::Yes));
        assert_eq!(book.release("k", &order, false), (Effect::Repeated, Answer::Yes));
        assert!(book.knows("k") && !book.knows("other"));
    }

    #[test]
    fn what_comes_after_its_release_is_refused() {
        let (mut book, order) = (Book::new(Name::Couriers, &[]), order());
        book.hold("held", &order, false);
        book.release("held", &order, false);
        assert_eq!(book.release("never held", &order, false), (Effect::Barred, Answer::Yes));
        for key in ["held", "never held"] {
            assert_eq!(book.hold(key, &order, false).0, Effect::Refused, "{key}");
        }
        assert!(!book.knows("never held"));
    }

    #[test]
    fn a_busy_company_still_knows_what_it_did() {
        let (mut book, order) = (Book::new(Name::Couriers, &[]), order());
        assert_eq!(book.hold("k", &order, true).0, Effect::Busy);
        assert_eq!(book.hold("k", &order, false).0, Effect::Held);
        assert_eq!(book.hold("k", &order, true), (Effect::Repeated, Answer::Yes));
        assert_eq!(book.release("k", &order, true).0, Effect::Busy);
    }

    #[test]
    fn some_orders_are_refused_for_good() {
        let ask = |name, order| Book::new(name, &[]).hold("k", &order, false).1;
        let (large, free) = (Order { items: 15, ..order() }, Order { cents: 0, ..order() });
        assert!(matches!(ask(Name::Warehouse, large.clone()), Answer::Refused(code, _) if code == "SOLD_OUT"));
        assert!(matches!(ask(Name::Gateway, free), Answer::Refused(code, _) if code == "NOTHING_TO_CHARGE"));
        assert_eq!(ask(Name::Gateway, large), Answer::Yes);
    }

    #[test]
    fn a_ledger_brings_the_memory_back() {
        let order = order();
        let entry = |key: &str, effect| Entry {
            at_ns: 1,
            order: order.order.clone(),
            line: 0,
            key: key.to_owned(),
            effect,
            answered: true,
        };
        let ledger = [entry("k", Effect::Held), entry("k", Effect::Repeated), entry("m", Effect::Busy)];
        let mut book = Book::new(Name::Gateway, &ledger);
        assert_eq!(book.hold("k", &order, false).0, Effect::Repeated);
        assert_eq!(book.hold("m", &order, false).0, Effect::Held);
    }
}
