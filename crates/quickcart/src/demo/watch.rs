//! Watches the sagas of all orders, as an operator would: by listing them.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketrail_client::Error;
use ticketrail_client::saga::{ListCall, Phase, Saga, SagaInfo, StepState};
use tokio::sync::watch;

/// How often the sagas are listed.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most sagas in a page.
const PAGE: u32 = 1_000;

/// The state of an order, as a shopper would ask for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    /// It is accepted, and its CDs are looked for.
    Placed,
    /// Its CDs are reserved, and the payment is next.
    Reserved,
    /// The money is there. The store has to accept the order, and a courier has to be found.
    Paid,
    /// It will come.
    Confirmed,
    /// Something failed, and what was done is being undone.
    Cancelling,
    /// Nothing is held or charged.
    Cancelled,
    /// A person has to help.
    NeedsReview,
}

/// All states in the order of the board, each with its title and the colour of its bar.
pub(crate) const STATES: [(State, &str, &str); 7] = [
    (State::Placed, "placed", "blue"),
    (State::Reserved, "in stock", "blue"),
    (State::Paid, "paid", "blue"),
    (State::Cancelling, "being undone", "yellow"),
    (State::Confirmed, "CONFIRMED", "green"),
    (State::Cancelled, "CANCELLED", "yellow"),
    (State::NeedsReview, "NEEDS_REVIEW", "red"),
];

/// What was seen last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Seen {
    /// How many orders are in which state. Confirmed orders are not among them: there are too many to list again and again.
    pub(crate) standing: BTreeMap<State, usize>,
    /// Sagas that go on by themselves.
    pub(crate) open: usize,
    /// How often the sagas were listed.
    pub(crate) looks: usize,
}

/// Lists the sagas again and again, until nobody wants to know any more. While there is no leader, nothing new is seen.
pub(crate) async fn follow(orders: Saga, seen: watch::Sender<Seen>) {
    for looks in 1.. {
        if let Ok(now) = look(&orders).await {
            seen.send_replace(Seen { looks, ..now });
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => {}
            () = seen.closed() => return,
        }
    }
}

async fn look(orders: &Saga) -> Result<Seen, Error> {
    let (mut seen, mut in_review) = (Seen::default(), Vec::new());
    for phase in [Phase::Running, Phase::Compensating, Phase::Compensated] {
        for saga in all(orders.list().phase(phase)).await? {
            let state = state(&saga);
            seen.open += usize::from(!saga.is_finished() && state != State::NeedsReview);
            if state != State::Confirmed {
                *seen.standing.entry(state).or_default() += 1;
            }
            if state == State::NeedsReview {
                in_review.push(saga.key.id);
            }
        }
    }
    // One undo needs a person, and the others go on. It is enough to look at them when no other order is open.
    if seen.open == 0 {
        for order in in_review {
            let steps = orders.get(order).await?.steps;
            let goes_on = steps.iter().any(|step| matches!(step.state, StepState::Live | StepState::Undoing));
            seen.open += usize::from(goes_on);
        }
    }
    Ok(seen)
}

/// All sagas of a list, page by page.
pub(crate) async fn all(list: ListCall) -> Result<Vec<SagaInfo>, Error> {
    let (mut sagas, mut next) = (Vec::new(), Some(String::new()));
    while let Some(token) = next {
        let page = list.clone().page_size(PAGE).after(token).await?;
        sagas.extend(page.sagas);
        next = page.next;
    }
    Ok(sagas)
}

/// The state of an order. Its status alone does not say whether it is being undone.
pub(crate) fn state(saga: &SagaInfo) -> State {
    match (saga.phase, saga.status.as_str()) {
        (_, "NEEDS_REVIEW") => State::NeedsReview,
        (Phase::Compensating, _) => State::Cancelling,
        (Phase::Compensated, _) => State::Cancelled,
        (_, "CONFIRMED") | (Phase::Completed, _) => State::Confirmed,
        (_, "PAYMENT_AUTHORISED" | "COURIER_ASSIGNED") => State::Paid,
        (_, "STOCK_RESERVED") => State::Reserved,
        (Phase::Running | Phase::Other, _) => State::Placed,
    }
}
