//! When a writer locks its aggregates.

use super::Database;
use crate::Error;

/// When a transaction locks the aggregates of its rows, so that their ids follow the commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Locks {
    /// When it writes a row, until it ends. Two writers can deadlock. An outbox of 0.3.0 or earlier keeps this when it is upgraded.
    AtCall,
    /// While it commits. A row that another transaction has overtaken gets a new id then. A new outbox has this.
    AtCommit,
}

impl Locks {
    /// Changes the SQL of [`schema`](crate::schema), so that it also gives the outbox these locks.
    pub fn add_to(self, schema: &str) -> String {
        schema.replace("locks_at_call boolean := NULL", &format!("locks_at_call boolean := {}", self == Self::AtCall))
    }
}

impl Database {
    pub(crate) async fn locks(&self) -> Result<Locks, Error> {
        let transaction = self.begin().await?;
        let sql = "SELECT EXISTS (SELECT FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid \
                   WHERE tgrelid = 'ticketrail_outbox'::regclass AND tgname = 'ticketrail_outbox_insert' \
                   AND (tgnargs = 0 OR strpos(prosrc, 'TG_NARGS') = 0))";
        let is_at_call = transaction.one(sql, &[]).await?.try_get(0)?;
        transaction.commit().await.map(|()| if is_at_call { Locks::AtCall } else { Locks::AtCommit })
    }
}
