//! The outbox in the transactions of tokio-postgres.

use tokio_postgres::GenericClient;
use tokio_postgres::types::{ToSql, Type};

use super::{DatabaseError, Row, SCHEMA, Transaction};
use crate::saga::{self, PostgresInbox};

/// Creates the outbox and the inbox, unless they exist.
///
/// # Errors
/// If the database refuses it.
pub async fn install(database: &mut impl GenericClient) -> Result<(), tokio_postgres::Error> {
    let transaction = database.transaction().await?;
    // Two programs that do this at one time do it one after the other.
    let locks = "SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox')); SELECT pg_advisory_xact_lock(hashtext('ticketrail_inbox'))";
    transaction.batch_execute(locks).await?;
    let found = transaction.query_typed_one("SELECT to_regclass('ticketrail_outbox') IS NULL", &[]).await?;
    if found.try_get(0)? {
        transaction.batch_execute(SCHEMA).await?;
    }
    transaction.batch_execute(PostgresInbox::SCHEMA).await?;
    transaction.commit().await
}

async fn insert(client: &tokio_postgres::Client, row: Row) -> Result<(), DatabaseError> {
    let values: [(&(dyn ToSql + Sync), Type); 4] = [
        (&row.destination, Type::TEXT),
        (&row.aggregate, Type::TEXT),
        (&row.operation, Type::TEXT),
        (&row.change, Type::BYTEA),
    ];
    // It prepares no statement, so it works through a pooler.
    client.execute_typed(Row::INSERT, &values).await?;
    Ok(())
}

impl Transaction for tokio_postgres::Transaction<'_> {
    async fn insert(&self, row: Row) -> Result<(), DatabaseError> {
        insert(self.client(), row).await
    }
}

impl Transaction for saga::Transaction {
    async fn insert(&self, row: Row) -> Result<(), DatabaseError> {
        insert(self, row).await
    }
}
