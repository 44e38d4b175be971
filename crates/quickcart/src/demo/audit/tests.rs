//! Plays many orders over real companies' books, with lost answers and repeats. The audit must find nothing in them, and
//! must name each fault that is planted afterwards.

use proptest::prelude::*;
use ticketrail_demo::orders::Order;

use super::*;
use crate::outside::Answer;
use crate::outside::book::{Book, CARDS_CLOSED};

/// How an order goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Confirmed,
    /// This many companies hold something before the next one fails for good. `unknown`: it may have done it, so it is
    /// undone too.
    Cancelled {
        held: usize,
        unknown: bool,
    },
    NeverStarted,
    /// The gateway cannot give the money back.
    NeedsReview,
}

/// An order's fate, and how often each of its requests is repeated.
fn order() -> impl Strategy<Value = (Fate, usize)> {
    let fate = prop_oneof![
        4 => Just(Fate::Confirmed),
        4 => (0..4_usize, any::<bool>()).prop_map(|(held, unknown)| Fate::Cancelled { held, unknown }),
        1 => Just(Fate::NeverStarted),
        1 => Just(Fate::NeedsReview),
    ];
    (fate, 1..4_usize)
}

fn orders() -> impl Strategy<Value = Vec<(Fate, usize)>> {
    // One of each at least, so that each fault can be planted.
    prop::collection::vec(order(), 0..20).prop_map(|mut orders| {
        orders.extend([
            (Fate::Confirmed, 1),
            (Fate::Cancelled { held: 3, unknown: false }, 2),
            (Fate::NeverStarted, 1),
            (Fate::NeedsReview, 1),
        ]);
        orders
    })
}

/// All companies, and a clock.
struct World {
    books: BTreeMap<Name, Book>,
    evidence: Evidence,
    now_ns: u64,
}

impl World {
    fn play(orders: &[(Fate, usize)]) -> Evidence {
        let books = Name::ALL.map(|name| (name, Book::new(name, &[]))).into();
        let mut world = Self { books, evidence: Evidence::default(), now_ns: 0 };
        let mut numbers = 0..;
        for (fate, repeats) in orders {
            // Only an order whose card was closed can need a review.
            let of_its_kind =
                |order: &Order| order.is_among(CARDS_CLOSED, "card closed") == (*fate == Fate::NeedsReview);
            let order = numbers.by_ref().map(numbered).find(of_its_kind).expect("one of many");
            let end = world.live(*fate, &order, *repeats);
            world.evidence.needs.insert(order.order.clone(), needs(&Basket { pick_up: false, ..Basket::of(&order) }));
            world.evidence.ends.insert(order.order, end);
        }
        world.evidence
    }

    fn live(&mut self, fate: Fate, order: &Order, repeats: usize) -> End {
        let (held, undone, end) = match fate {
            Fate::Confirmed => (5, 0, End::Confirmed),
            Fate::Cancelled { held, unknown } => (held, held + usize::from(unknown), End::Cancelled),
            Fate::NeverStarted => (0, 0, End::NeverStarted),
            Fate::NeedsReview => (3, 3, End::NeedsReview { owned: true }),
        };
        for name in Name::ALL.into_iter().take(held) {
            self.ask(name, Book::hold, order, repeats);
        }
        for name in HOLDERS.into_iter().take(undone).rev() {
            self.ask(name, Book::release, order, repeats);
        }
        end
    }

    fn ask(&mut self, name: Name, request: Request, order: &Order, repeats: usize) {
        let lines = if name == Name::Warehouse { order.items } else { 1 };
        for line in (0..lines).flat_map(|line| std::iter::repeat_n(line, repeats)) {
            let key = format!("{}/{name}/{line}", order.order);
            let (effect, answer) = request(self.books.get_mut(&name).expect("a company"), &key, order, false);
            assert!(matches!(answer, Answer::Yes | Answer::Refused(..)), "{answer:?}");
            self.now_ns += 1;
            self.evidence.write((name, line), &order.order, &key, effect, self.now_ns);
        }
    }
}

/// [`Book::hold`] or [`Book::release`].
type Request = fn(&mut Book, &str, &Order, bool) -> (Effect, Answer);

fn numbered(number: u32) -> Order {
    Order {
        order: format!("CD-{number:05}"),
        customer: "1".to_owned(),
        placed_on: "1997-01-01".to_owned(),
        items: 2,
        cents: 1_177,
    }
}

impl Evidence {
    fn write(&mut self, (name, line): Part, order: &str, key: &str, effect: Effect, at_ns: u64) {
        let entry = Entry { at_ns, order: order.to_owned(), line, key: key.to_owned(), effect, answered: true };
        self.ledgers.entry(name).or_default().push(entry);
    }

    /// The last order that ended like this.
    fn one(&self, end: End) -> String {
        self.ends.iter().rfind(|(_, found)| **found == end).expect("one of each").0.clone()
    }

    /// Adds an entry after all others.
    fn plant(&mut self, name: Name, order: &str, effect: Effect) {
        self.write((name, 0), order, "another key", effect, u64::MAX);
    }

    /// Removes the entries with this effect for line 0.
    fn forget(&mut self, name: Name, order: &str, effect: Effect) {
        let ledger = self.ledgers.get_mut(&name).expect("a ledger");
        ledger.retain(|entry| entry.order != order || entry.effect != effect || entry.line != 0);
    }
}

/// A fault, the rule that it breaks, and the kind of order in which it is planted.
type Planted = (Rule, End, fn(&mut Evidence, &str));

const PLANTED: &[Planted] = &[
    (Rule::DoubleCharge, End::Confirmed, |evidence, order| evidence.plant(Name::Gateway, order, Effect::Held)),
    (Rule::DoubleHold, End::Confirmed, |evidence, order| evidence.plant(Name::Couriers, order, Effect::Held)),
    (Rule::StuckHold, End::Cancelled, |evidence, order| evidence.forget(Name::Gateway, order, Effect::Released)),
    (Rule::StuckHold, End::Cancelled, |evidence, order| evidence.forget(Name::Warehouse, order, Effect::Released)),
    (Rule::StuckHold, End::NeedsReview { owned: true }, |evidence, order| {
        evidence.forget(Name::Warehouse, order, Effect::Released);
    }),
    (Rule::Revived, End::Cancelled, |evidence, order| evidence.plant(Name::Warehouse, order, Effect::Held)),
    (Rule::Revived, End::NeverStarted, |evidence, order| evidence.plant(Name::Warehouse, order, Effect::Held)),
    (Rule::Revived, End::Cancelled, |evidence, order| evidence.plant(Name::Mail, order, Effect::Held)),
    (Rule::UndoneAfterPivot, End::Confirmed, |evidence, order| evidence.plant(Name::Store, order, Effect::Released)),
    (Rule::UndoneAfterPivot, End::Confirmed, |evidence, order| evidence.plant(Name::Store, order, Effect::Barred)),
    (Rule::ConfirmedInVain, End::Confirmed, |evidence, order| evidence.forget(Name::Couriers, order, Effect::Held)),
    (Rule::UndoneOutOfOrder, End::Cancelled, |evidence, order| {
        evidence.forget(Name::Gateway, order, Effect::Released);
        evidence.plant(Name::Gateway, order, Effect::Released);
    }),
    (Rule::DoubleHold, End::Confirmed, |evidence, order| evidence.plant(Name::Warehouse, order, Effect::Held)),
    (Rule::ConfirmedInVain, End::Confirmed, |evidence, order| evidence.forget(Name::Warehouse, order, Effect::Held)),
    (Rule::NotOrdered, End::Confirmed, |evidence, order| {
        evidence.needs.get_mut(order).expect("needs").remove(&(Name::Couriers, 0));
    }),
    (Rule::NotOrdered, End::Confirmed, |evidence, order| {
        evidence.write((Name::Warehouse, 2), order, "a third line", Effect::Held, u64::MAX);
    }),
    (Rule::Unfinished, End::Confirmed, |evidence, order| {
        evidence.ends.insert(order.to_owned(), End::None);
    }),
    (Rule::WithoutOwner, End::NeedsReview { owned: true }, |evidence, order| {
        evidence.ends.insert(order.to_owned(), End::NeedsReview { owned: false });
    }),
];

/// The last cancelled order is the one that each run has, with three companies to undo.
#[test]
fn each_rule_has_a_planted_fault() {
    let planted: BTreeSet<Rule> = PLANTED.iter().map(|(rule, ..)| *rule).collect();
    assert_eq!(planted, BTreeSet::from(Rule::ALL));
}

#[test]
fn an_order_that_nobody_placed_is_judged_too() {
    let mut evidence = Evidence::default();
    evidence.plant(Name::Gateway, "CD-9", Effect::Held);
    assert_eq!(audit(&evidence), Breaches::from([(Rule::Unfinished, BTreeSet::from(["CD-9".to_owned()]))]));
}

proptest! {
    #[test]
    fn a_planted_fault_is_named_and_nothing_else_is(orders in orders()) {
        let clean = World::play(&orders);
        prop_assert_eq!(audit(&clean), Breaches::new());
        for (rule, end, plant) in PLANTED {
            let mut evidence = clean.clone();
            let order = evidence.one(*end);
            plant(&mut evidence, &order);
            let breaches = audit(&evidence);
            prop_assert!(breaches.get(rule).is_some_and(|orders| orders.contains(&order)), "{:?}: {:?}", rule, breaches);
            prop_assert!(breaches.values().flatten().all(|named| *named == order), "{:?}: {:?}", rule, breaches);
        }
    }
}
