//! Checkout's database. One transaction stores an order and what is to be said of it; `rail outbox run` brings that to the cluster.
//!
//! So no order is stored without its event, no event is sent without its order, and checkout goes on while the cluster has no
//! leader.

use std::time::Duration;

use anyhow::Context as _;
use tokio_postgres::{Client, NoTls};

use crate::checkout::PLACED;
use crate::shop::TOPIC;
use crate::{expiry, stores};

/// One statement is one transaction. The event's aggregate becomes the id of the saga.
const WRITE: &str = "
    WITH stored AS (
        INSERT INTO quickcart_orders (id, basket) SELECT $1::text, $2::text WHERE $2 IS NOT NULL ON CONFLICT DO NOTHING
    ), event AS (
        INSERT INTO ticketrail_outbox (topic, type, aggregate, content_type, body, headers)
        SELECT $3::text, $4::text, $1, 'application/json', $2, jsonb_build_object($7::text, $8::text) WHERE $2 IS NOT NULL
    )
    INSERT INTO ticketrail_outbox (queue, available_at, content_type, body)
    SELECT $5::text, now() + make_interval(secs => $6::float8), 'application/json', to_json($1)::text WHERE $6 IS NOT NULL";

/// A connection to the shop's database.
#[derive(Debug)]
pub(crate) struct Outbox(Client);

/// Connects to a database, without TLS.
pub(crate) async fn connect(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.context("connecting to PostgreSQL")?;
    // It ends with the client. If it fails before, so does the next statement.
    tokio::spawn(connection);
    Ok(client)
}

impl Outbox {
    /// Connects, and creates the table of orders. `rail outbox install` has created the outbox.
    pub(crate) async fn open(url: &str) -> anyhow::Result<Self> {
        let client = connect(url).await?;
        client
            .batch_execute("CREATE TABLE IF NOT EXISTS quickcart_orders (id text PRIMARY KEY, basket text NOT NULL)")
            .await?;
        Ok(Self(client))
    }

    /// Stores an order with its event, its expiry job, or both.
    pub(crate) async fn write(
        &self,
        order: &str,
        basket: Option<&str>,
        expiry: Option<Duration>,
    ) -> anyhow::Result<()> {
        let seconds = expiry.map(|after| after.as_secs_f64());
        let (header, store) = (stores::HEADER, stores::of(order));
        let written =
            self.0.execute(WRITE, &[&order, &basket, &TOPIC, &PLACED, &expiry::QUEUE, &seconds, &header, &store]).await;
        written.map(drop).context("writing to the outbox, which `rail outbox install` creates")
    }
}
