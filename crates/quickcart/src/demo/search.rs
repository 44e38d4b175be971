//! Looks for confirmed orders as support would: by their customer, and by the id of their payment.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use ticketrail_client::Error;
use ticketrail_client::saga::Saga;
use ticketrail_demo::orders::Order;

use super::audit::{End, Evidence};
use super::report::named;
use super::watch;
use crate::outside::book::Effect;
use crate::outside::{Name, payment_id};

/// The most orders that are looked for.
const SAMPLE: usize = 1_000;
/// How many searches run at one time.
const AT_ONCE: usize = 16;

/// How many orders were found in each way.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Found {
    by_customer: usize,
    by_payment: usize,
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by their customer, {} by their payment", self.by_customer, self.by_payment)
    }
}

/// Looks for the first confirmed orders. Any that a search misses is a finding.
pub(super) async fn look_for(
    sagas: &Saga,
    orders: &[Order],
    evidence: &Evidence,
    by_payment: bool,
    findings: &mut Vec<String>,
) -> Result<Found, Error> {
    let confirmed = orders.iter().filter(|order| evidence.ends.get(&order.order) == Some(&End::Confirmed));
    let customers: BTreeMap<&String, String> =
        confirmed.take(SAMPLE).map(|order| (&order.order, order.customer.clone())).collect();
    let paid = evidence.ledgers.get(&Name::Gateway).into_iter().flatten();
    let paid = paid.filter(|entry| by_payment && entry.effect == Effect::Held && customers.contains_key(&entry.order));
    let payments = paid.map(|entry| (&entry.order, payment_id(&entry.key))).collect();
    Ok(Found {
        by_customer: count(sagas, "customer", &customers, findings).await?,
        by_payment: count(sagas, "payment", &payments, findings).await?,
    })
}

/// How many of these orders a search for their key finds.
async fn count(
    sagas: &Saga,
    what: &str,
    keys: &BTreeMap<&String, String>,
    findings: &mut Vec<String>,
) -> Result<usize, Error> {
    let searches = keys.iter().map(async |(order, key)| {
        let listed = watch::all(sagas.list().search_key(key)).await?;
        Ok::<_, Error>(listed.iter().all(|saga| saga.key.id != **order).then(|| (*order).clone()))
    });
    let missed: Vec<_> = futures::stream::iter(searches).buffer_unordered(AT_ONCE).try_collect().await?;
    let missed: BTreeSet<String> = missed.into_iter().flatten().collect();
    if !missed.is_empty() {
        findings.push(format!("orders that cannot be found by their {what}: {}", named(Some(&missed))));
    }
    Ok(keys.len() - missed.len())
}
