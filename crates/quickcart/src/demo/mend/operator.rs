//! The operator, who moves a few orders in each turn. Some shoppers cancel as soon as their order has moved.

use std::collections::VecDeque;

use anyhow::Context as _;
use ticketrail_client::saga::{Migration, SagaMigration};
use ticketrail_client::{Client, Reason};
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::orders::share;
use tokio::task::JoinSet;

use crate::shop::SAGA;

/// The version to which the orders move.
pub(super) const MENDED: u32 = 2;
/// The orders of a turn, and of each of its calls. The calls are small, so that the migration outlasts each change of leader.
const TURN: usize = 10;
const CALL: usize = 2;
/// Of a thousand shoppers, how many cancel after their order has moved.
const CANCEL: u64 = 100;

/// The answer about one order. The times are in nanoseconds of the machine's monotonic clock.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) saga: SagaMigration,
    pub(super) asked_ns: u64,
    pub(super) answered_ns: u64,
}

/// The operator.
#[derive(Debug)]
pub(super) struct Operator {
    client: Client,
    /// The orders that the next turns will move.
    pub(super) due: VecDeque<String>,
    /// At most one.
    turn: JoinSet<anyhow::Result<Vec<Answer>>>,
    pub(super) answers: Vec<Answer>,
}

impl Operator {
    pub(super) fn new(client: Client) -> Self {
        Self { client, due: VecDeque::new(), turn: JoinSet::new(), answers: Vec::new() }
    }

    /// Begins the next turn, if the last one is over.
    pub(super) fn go_on(&mut self) -> anyhow::Result<()> {
        if let Some(turn) = self.turn.try_join_next() {
            self.answers.extend(turn??);
        }
        if self.turn.is_empty() && !self.due.is_empty() {
            let orders = self.due.drain(..TURN.min(self.due.len())).collect();
            self.turn.spawn(turn(self.client.clone(), orders));
        }
        Ok(())
    }
}

async fn turn(client: Client, orders: Vec<String>) -> anyhow::Result<Vec<Answer>> {
    let migration = Migration::new(SAGA, MENDED).reason("version 1 forgot the refund");
    let mut answers = Vec::new();
    for orders in orders.chunks(CALL) {
        let asked_ns = monotonic_ns();
        let sagas = client.admin().migrate_sagas(&migration, orders.to_vec()).await.context("migrating orders")?;
        let answered_ns = monotonic_ns();
        answers.extend(sagas.into_iter().map(|saga| Answer { saga, asked_ns, answered_ns }));
        for order in orders.iter().filter(|order| share(order, "cancelled after the migration") < CANCEL) {
            cancel(&client, order).await?;
        }
    }
    Ok(answers)
}

/// Cancels an order, unless it is confirmed.
pub(super) async fn cancel(client: &Client, order: &str) -> anyhow::Result<()> {
    match client.saga(SAGA).cancel(order, "the shopper has waited too long").await {
        Err(error) if error.reason() == Some(&Reason::TooLate) => Ok(()),
        cancelled => cancelled.map(drop).with_context(|| format!("cancelling {order}")),
    }
}
