//! Waiting for the outcome of a message.

use std::time::Duration;

use crate::long_wait::LongWait;
use crate::{Client, Error, Found, MessageRef, queue};

impl Client {
    /// Like [`Client::get`], but first waits up to `timeout` for the message to be acked. Its queue must have an
    /// `outcome_retention`. The result is [`Found::Message`] if the time is over first, or as soon as the message is a dead letter.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ticketrail_client::Found;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let quote = client.queue("quotes").dedup("order-17");
    /// match client.wait_for_outcome(quote, Duration::from_secs(5)).await? {
    ///     Found::Done(outcome) => println!("{:?}", outcome.output),
    ///     Found::Message(info) => println!("no answer yet: it is {:?}", info.state),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the queue keeps no outcomes.
    /// [`Reason::MessageNotFound`](crate::Reason::MessageNotFound) if the message ends without an ack, such as by a cancel;
    /// otherwise as for [`Client::get`].
    pub async fn wait_for_outcome(&self, message: impl Into<MessageRef>, timeout: Duration) -> Result<Found, Error> {
        let (message, wait) = (message.into(), LongWait::begin(timeout));
        loop {
            let found = queue::get(self, message.clone(), wait.hold()).await?;
            let is_open = found.message().is_some_and(|info| info.message.dead_letter.is_none());
            if !is_open || wait.is_over() {
                return Ok(found);
            }
        }
    }
}
