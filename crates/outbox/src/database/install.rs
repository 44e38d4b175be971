//! Creates the tables, and changes the number of shards.

use super::home::nobody_works;
use super::{Database, check, shard_among};
use crate::session::Transaction;
use crate::{Error, Installed};

impl Database {
    /// Creates the tables, unless they are there. If they have another number of shards than `shards`, this changes it.
    pub(crate) async fn install(&self, schema: &str, shards: Option<u8>) -> Result<Installed, Error> {
        // Two programs that do this at one time do it one after the other.
        let mut transaction = self.session.begin("SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox'))").await?;
        let done = match check(&transaction, &[], &[]).await {
            Ok(()) => {
                let found = super::shards(&transaction).await?;
                match shards.map(i32::from).filter(|wanted| *wanted != found) {
                    Some(wanted) => {
                        divide(&mut transaction, wanted).await?;
                        Installed::Divided { before: found }
                    }
                    None => Installed::Already { shards: found },
                }
            }
            Err(Error::NotInstalled) => {
                transaction.run(schema).await?;
                Installed::New
            }
            Err(error) => return Err(error),
        };
        transaction.commit().await.map(|()| done)
    }
}

/// Divides the outbox into another number of shards. An aggregate belongs to one shard, and so do its rows that wait: their order
/// stays.
async fn divide(transaction: &mut Transaction<'_>, shards: i32) -> Result<(), Error> {
    nobody_works(transaction).await?;
    transaction.be_patient();
    let sql = format!(
        "LOCK TABLE ticketrail_outbox IN SHARE ROW EXCLUSIVE MODE; \
         CREATE OR REPLACE FUNCTION ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT {shards}'; \
         UPDATE ticketrail_outbox SET shard = {} WHERE published_at IS NULL",
        shard_among(shards)
    );
    transaction.run(&sql).await
}
