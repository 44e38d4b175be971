//! Creates, upgrades and repairs the tables, and changes the number of shards.

use super::home::nobody_works;
use super::{Database, check, check_table, shard_among};
use crate::session::Transaction;
use crate::{Error, Installed};

impl Database {
    /// Creates what is missing. If the tables have another number of shards than `shards`, this changes it.
    pub(crate) async fn install(&self, schema: &str, shards: Option<u8>) -> Result<Installed, Error> {
        // Two programs that do this at one time do it one after the other.
        let mut transaction = self.session.begin("SELECT pg_advisory_xact_lock(hashtext('ticketrail_outbox'))").await?;
        let is_new = match check_table(&transaction).await {
            Ok(()) => false,
            Err(Error::NotInstalled) => true,
            Err(error) => return Err(error),
        };
        let was_current = is_current(&transaction).await?;
        // An upgrade waits for the transactions that write to the table.
        transaction.be_patient();
        transaction.run(schema).await?;
        let result: String =
            transaction.one("SELECT current_setting('ticketrail.outbox_install')", &[]).await?.try_get(0)?;
        check(&transaction, &[], &[]).await?;
        let found = super::shards(&transaction).await?;
        let wanted = shards.map(i32::from).filter(|wanted| *wanted != found);
        if let Some(wanted) = wanted {
            divide(&mut transaction, wanted).await?;
        }
        let done = match (is_new, wanted) {
            (true, _) => Installed::New,
            (false, Some(_)) => Installed::Divided { before: found },
            (false, None) if was_current && result == "failed" => Installed::Failed { shards: found },
            (false, None) if was_current && result == "repaired" => Installed::Repaired { shards: found },
            (false, None) if was_current => Installed::Already { shards: found },
            (false, None) if is_current(&transaction).await? => Installed::Upgraded { shards: found },
            (false, None) => Installed::Outdated { shards: found },
        };
        transaction.commit().await.map(|()| done)
    }

    /// Whether the table has the triggers of this version.
    pub(crate) async fn is_current(&self) -> Result<bool, Error> {
        let transaction = self.begin().await?;
        let is_current = is_current(&transaction).await?;
        transaction.commit().await.map(|()| is_current)
    }
}

async fn is_current(transaction: &Transaction<'_>) -> Result<bool, Error> {
    let sql = "SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('ticketrail_outbox') \
               AND tgname = 'ticketrail_outbox_order')";
    Ok(transaction.one(sql, &[]).await?.try_get(0)?)
}

/// Divides the outbox into another number of shards. An aggregate belongs to one shard, and so do its rows that wait: their order
/// stays.
async fn divide(transaction: &mut Transaction<'_>, shards: i32) -> Result<(), Error> {
    let is_moved = "SELECT EXISTS (SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid JOIN pg_class ON pg_class.oid = tgrelid \
                    WHERE tgrelid = 'ticketrail_outbox'::regclass AND tgname = 'ticketrail_outbox_insert' AND pronamespace <> relnamespace)";
    if transaction.one(is_moved, &[]).await?.try_get(0)? {
        let got = "one whose functions are in another schema; install it as the owner of all its parts".to_owned();
        return Err(Error::Config { expected: "a whole outbox before its shards change", got });
    }
    nobody_works(transaction).await?;
    transaction.be_patient();
    // The trigger calls the function in the table's schema, and a relay the first one on its search path.
    let sql = format!(
        "LOCK TABLE ticketrail_outbox IN SHARE ROW EXCLUSIVE MODE; \
         DO $$ DECLARE place regnamespace; BEGIN \
             FOR place IN SELECT relnamespace FROM pg_class WHERE oid = 'ticketrail_outbox'::regclass \
                 UNION SELECT pronamespace FROM pg_proc WHERE oid = to_regprocedure('ticketrail_outbox_shards()') \
             LOOP \
                 EXECUTE format('CREATE OR REPLACE FUNCTION %s.ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE \
                     AS ''SELECT {shards}''', place); \
             END LOOP; \
         END $$; \
         UPDATE ticketrail_outbox SET shard = {} WHERE published_at IS NULL",
        shard_among(shards)
    );
    transaction.run(&sql).await
}
