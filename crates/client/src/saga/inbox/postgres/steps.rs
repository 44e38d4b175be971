//! Steps and undos whose handlers run in the transaction of their records.

use std::ops::ControlFlow;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{PostgresInbox, Transaction};
use crate::saga::call::{Call, Handling};
use crate::saga::{Participant, contract, participant};
use crate::{Output, TaskError, retry};

impl Participant<PostgresInbox> {
    /// As [`Participant::step`], but the handler's changes in the database and the record of the call are one transaction. So
    /// no call is ever in doubt, as long as the handler changes nothing but this database.
    pub fn step_in_transaction<T, H, F, O>(mut self, queue: impl Into<String>, handler: H) -> Self
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Call, Transaction) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let handler = Arc::new(handler);
        let queue = queue.into();
        self.connections.insert((queue.clone(), false), self.shared.inbox.pool.connections.clone());
        self.handle(queue, false, move |call, shared| {
            let (handler, timeout) = (Arc::clone(&handler), shared.timeout);
            let step = move |db: Transaction| -> Handling {
                let (handler, call) = (Arc::clone(&handler), call.clone());
                Box::pin(async move {
                    contract::step(&db, timeout, call, |call| with_database(&*handler, call, db.clone())).await
                })
            };
            Box::pin(async move { shared.inbox.transact(timeout, step).await })
        })
    }

    /// As [`Participant::undo`], but the handler's changes in the database and the record of the undo are one transaction.
    ///
    /// If a migration has added or moved the undo, and its step ended without an answer, it is rejected with the code `NO_RECORD`
    /// where it would run in doubt.
    pub fn undo_in_transaction<T, H, F, O>(mut self, queue: impl Into<String>, handler: H) -> Self
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Call, Transaction) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let handler = Arc::new(handler);
        let queue = queue.into();
        self.connections.insert((queue.clone(), true), self.shared.inbox.pool.connections.clone());
        self.handle(queue, true, move |call, shared| {
            let (handler, timeout) = (Arc::clone(&handler), shared.timeout);
            Box::pin(async move {
                // That calls are refused must last, also if the handler fails. So it is a transaction of its own.
                let call = match shared.begin_undo(call, true).await? {
                    ControlFlow::Continue(call) => call,
                    ControlFlow::Break(output) => return Ok(output),
                };
                let undo = move |db: Transaction| -> Handling {
                    let (handler, call) = (Arc::clone(&handler), call.clone());
                    Box::pin(async move {
                        let mut output = Output::default();
                        // Two workers may have come this far. This locks the record.
                        if contract::is_undoing(&db, &call.forward_key).await? {
                            let handling = |call| with_database(&*handler, call, db.clone());
                            output = contract::limited(retry::now() + timeout, call.clone(), handling).await?;
                        }
                        contract::end_undo(&db, &call, output).await
                    })
                };
                shared.inbox.transact(timeout, undo).await
            })
        })
    }
}

fn with_database<T, F, O>(handler: &impl Fn(T, Call, Transaction) -> F, call: Call, db: Transaction) -> Handling
where
    T: DeserializeOwned,
    F: Future<Output = Result<O, TaskError>> + Send + 'static,
    O: Into<Output> + Send + 'static,
{
    call.context().drop_earlier_progress();
    let handling = participant::input(&call).map(|input| handler(input, call, db.clone()));
    Box::pin(async move { db.guarded(async { handling?.await.map(Into::into) }).await })
}
