//! Gathers what the audit looks at: the companies' ledgers, and how the server says that each order ended.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context as _;
use ticketrail_client::Client;
use ticketrail_client::saga::{Phase, SagaInfo};
use ticketrail_demo::ledger;
use ticketrail_demo::orders::Order;

use super::audit::{self, End, Evidence};
use super::events;
use super::watch::{self as sagas, State};
use crate::basket::Basket;
use crate::checkout::Accepted;
use crate::outside::Name;
use crate::shop::SAGA;

/// The queue with a message for each step that needs a person.
const REVIEW: &str = "orders.review";

/// Returns the evidence, and the orders whose event is a dead letter. Any dead letter that must not be there is a finding.
pub(super) async fn gather(
    client: &Client,
    dir: &Path,
    orders: &[Order],
    accepted: &[Accepted],
    findings: &mut Vec<String>,
) -> anyhow::Result<(Evidence, BTreeSet<String>)> {
    let sagas = sagas::all(client.saga(SAGA).list()).await.context("listing the sagas")?;
    let owned = in_review(client).await?;
    let (refused, unexpected) = events::dead_letters(client, orders).await?;
    findings.extend(unexpected);
    // The expiry job of a refused order may not have run yet. Then it has no saga at all.
    let promised = |order: &String| if refused.contains(order) { End::NeverStarted } else { End::None };
    let mut ends: BTreeMap<String, End> =
        accepted.iter().map(|accepted| (accepted.order.clone(), promised(&accepted.order))).collect();
    let late: BTreeSet<&String> = accepted.iter().filter(|order| order.late).map(|order| &order.order).collect();
    let end = |saga: &SagaInfo| match (sagas::state(saga), saga.phase) {
        (State::Confirmed, Phase::Completed) => End::Confirmed,
        // It has no input, so the cancel came first. For an order that was in time, that means that its event was lost.
        (State::Cancelled, _) if saga.input_bytes == 0 && late.contains(&saga.key.id) => End::NeverStarted,
        (State::Cancelled, _) if saga.input_bytes == 0 => promised(&saga.key.id),
        (State::Cancelled, _) => End::Cancelled,
        (State::NeedsReview, _) => End::NeedsReview { owned: owned.contains(&saga.key.id) },
        (State::Confirmed | State::Placed | State::Reserved | State::Paid | State::Cancelling, _) => End::None,
    };
    let ended: Vec<(String, End)> = sagas.iter().map(|saga| (saga.key.id.clone(), end(saga))).collect();
    ends.extend(ended);
    let needs = orders.iter().map(|order| (order.order.clone(), audit::needs(&Basket::of(order)))).collect();
    let mut evidence = Evidence { ends, needs, ..Evidence::default() };
    for name in Name::ALL {
        evidence.ledgers.insert(name, ledger::read_all(&name.ledger(dir))?);
    }
    Ok((evidence, refused))
}

/// The orders with a message in the review queue.
async fn in_review(client: &Client) -> anyhow::Result<BTreeSet<String>> {
    let asked = events::peek_all(client, REVIEW).await?;
    Ok(asked.iter().filter_map(|message| message.tags.get("id").cloned()).collect())
}
