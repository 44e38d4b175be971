//! The outbox in the transactions of tokio-postgres.

use tokio_postgres::GenericClient;
use tokio_postgres::types::{ToSql, Type};

use super::{DatabaseError, Row, SCHEMA, Transaction};
use crate::saga::{self, PostgresInbox};

/// Creates the inbox and the outbox, or what they lack.
///
/// # Errors
/// If the database refuses it.
pub async fn install(database: &mut impl GenericClient) -> Result<(), tokio_postgres::Error> {
    // A transaction for each, since a running handler may hold a lock on one table and wait for the other.
    for schema in [PostgresInbox::SCHEMA, SCHEMA] {
        let transaction = database.transaction().await?;
        transaction.batch_execute(schema).await?;
        transaction.commit().await?;
    }
    Ok(())
}

async fn insert(client: &tokio_postgres::Client, row: Row) -> Result<(), DatabaseError> {
    let values: [(&(dyn ToSql + Sync), Type); 4] = [
        (&row.destination, Type::TEXT),
        (&row.aggregate, Type::TEXT),
        (&row.operation, Type::TEXT),
        (&row.change, Type::BYTEA),
    ];
    // The driver does not see a `COMMIT` or a `ROLLBACK` that was sent as SQL. After one, this fails.
    client.batch_execute("SAVEPOINT ticketrail_outbox; RELEASE ticketrail_outbox").await?;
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
