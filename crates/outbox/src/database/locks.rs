//! When a writer locks its aggregates.

use super::{Database, check};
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
    /// The statement that chooses this in an outbox of this release. It waits for the transactions that write to the table.
    pub fn sql(self) -> String {
        format!(
            "DO $locks$
BEGIN
    IF ticketrail_outbox_locks_at_call() <> {at_call} THEN
        LOCK TABLE ticketrail_outbox IN SHARE ROW EXCLUSIVE MODE;
        EXECUTE replace(pg_get_functiondef('ticketrail_outbox_locks_at_call()'::regprocedure), 'SELECT {other}', 'SELECT {at_call}');
    END IF;
END
$locks$;
",
            at_call = self == Self::AtCall,
            other = self != Self::AtCall
        )
    }
}

impl Database {
    /// Changes the locks to `wanted`, if that is given. Returns those that the outbox has then.
    pub(crate) async fn locks(&self, wanted: Option<Locks>) -> Result<Locks, Error> {
        let mut transaction = self.begin().await?;
        check(&transaction, &[], &[]).await?;
        let can_choose = "SELECT to_regprocedure('ticketrail_outbox_locks_at_call()') IS NOT NULL";
        let mut is_at_call = true;
        if transaction.one(can_choose, &[]).await?.try_get(0)? {
            if let Some(wanted) = wanted {
                transaction.be_patient();
                transaction.run(&wanted.sql()).await?;
            }
            is_at_call = transaction.one("SELECT ticketrail_outbox_locks_at_call()", &[]).await?.try_get(0)?;
        }
        transaction.commit().await.map(|()| if is_at_call { Locks::AtCall } else { Locks::AtCommit })
    }
}
