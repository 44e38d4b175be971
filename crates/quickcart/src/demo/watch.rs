//! Watches the sagas of all orders, as an operator would: by their counts.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketrail_client::Error;
use ticketrail_client::saga::{ListCall, Phase, Saga, SagaCounts, SagaInfo, StepState};
use tokio::sync::watch;

/// How often the sagas are counted.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The most sagas in a page.
const PAGE: u32 = 1_000;
/// Up to so many unfinished sagas, the server counts their statuses on the spot. Above that, the counts may be a minute old.
const COUNTED_AT_ONCE: u64 = 1_000;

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
    /// How many orders are in which state.
    pub(crate) standing: BTreeMap<State, usize>,
    /// Sagas that go on by themselves.
    pub(crate) open: usize,
    /// How often the sagas were counted.
    pub(crate) looks: usize,
}

/// Counts the sagas again and again, until nobody wants to know any more. While there is no leader, nothing new is seen.
pub(crate) async fn follow(orders: Saga, seen: watch::Sender<Seen>) {
    for looks in 1.. {
        if let Ok(now) = look(&orders).await {
            seen.send_modify(|seen| *seen = Seen { looks, ..now.after(seen) });
        }
        tokio::select! {
            () = tokio::time::sleep(LOOK_EVERY) => {}
            () = seen.closed() => return,
        }
    }
}

impl Seen {
    /// What the counts say. A status does not tell whether an order is being undone, so those orders are `listed`, and so are the
    /// stuck ones. There are few of either.
    fn of(counts: SagaCounts, listed: &[SagaInfo]) -> Self {
        let whole = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        let mut statuses = counts.statuses;
        let ended = [(State::Confirmed, whole(counts.completed)), (State::Cancelled, whole(counts.compensated))];
        let mut standing = BTreeMap::from(ended);
        for saga in listed {
            statuses.entry(saga.status.clone()).and_modify(|count| *count = count.saturating_sub(1));
            *standing.entry(state(saga)).or_default() += 1;
        }
        let mut left = whole(counts.unfinished).saturating_sub(listed.len());
        for (status, count) in statuses {
            let state = state_in(Phase::Running, &status);
            // An old count may have orders that are among the completed ones by now.
            if state != State::Confirmed || counts.unfinished <= COUNTED_AT_ONCE {
                let count = whole(count).min(left);
                *standing.entry(state).or_default() += count;
                left -= count;
            }
        }
        *standing.entry(State::Placed).or_default() += left;
        let in_review = listed.iter().filter(|saga| state(saga) == State::NeedsReview).count();
        Self { standing, open: whole(counts.unfinished).saturating_sub(in_review), looks: 0 }
    }

    /// No order stops being confirmed or cancelled. But a look misses one that moves on between two of its reads.
    fn after(mut self, before: &Seen) -> Self {
        for state in [State::Confirmed, State::Cancelled] {
            let count = self.standing.entry(state).or_default();
            *count = before.standing.get(&state).map_or(*count, |before| *before.max(count));
        }
        self
    }
}

async fn look(orders: &Saga) -> Result<Seen, Error> {
    let counts = orders.counts().await?;
    let mut listed = all(orders.list().phase(Phase::Compensating)).await?;
    if counts.stuck > 0 {
        let stuck = all(orders.list().phase(Phase::Running).stuck()).await?;
        listed.extend(stuck.into_iter().filter(|saga| state(saga) == State::NeedsReview));
    }
    let mut seen = Seen::of(counts, &listed);
    // One undo needs a person, and the others go on. It is enough to look at them when no other order is open.
    if seen.open == 0 {
        // The counts lack the orders that were cancelled before they could start.
        seen.standing.insert(State::Cancelled, all(orders.list().phase(Phase::Compensated)).await?.len());
        for saga in listed {
            let steps = orders.get(saga.key.id).await?.steps;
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
    state_in(saga.phase, &saga.status)
}

fn state_in(phase: Phase, status: &str) -> State {
    match (phase, status) {
        (_, "NEEDS_REVIEW") => State::NeedsReview,
        (Phase::Compensating, _) => State::Cancelling,
        (Phase::Compensated, _) => State::Cancelled,
        (_, "CONFIRMED") | (Phase::Completed, _) => State::Confirmed,
        (_, "PAYMENT_AUTHORISED" | "COURIER_ASSIGNED") => State::Paid,
        (_, "STOCK_RESERVED") => State::Reserved,
        (Phase::Running | Phase::Other, _) => State::Placed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(completed: u64, unfinished: u64, statuses: &[(&str, u64)]) -> Seen {
        let mut counts = SagaCounts::default();
        (counts.completed, counts.unfinished) = (completed, unfinished);
        counts.statuses = statuses.iter().map(|(status, count)| ((*status).to_owned(), *count)).collect();
        Seen::of(counts, &[])
    }

    #[test]
    fn confirmed_orders_never_get_fewer_and_none_counts_twice() {
        let first = seen(10, 6, &[("", 1), ("CONFIRMED", 3), ("STOCK_RESERVED", 2)]);
        let row = |seen: &Seen| [State::Placed, State::Reserved, State::Confirmed].map(|state| seen.standing[&state]);
        assert_eq!((row(&first), first.open), ([1, 2, 13], 6));
        // The three were completed after `completed` was read, and before the statuses were.
        assert_eq!(seen(10, 6, &[("STOCK_RESERVED", 3)]).after(&first).standing[&State::Confirmed], 13);
        assert_eq!(row(&seen(500, 2_000, &[("CONFIRMED", 400), ("STOCK_RESERVED", 100)])), [1_900, 100, 500]);
    }
}
