//! Waiting for a saga.

use std::future::IntoFuture;
use std::time::Duration;

use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::{Phase, Saga, SagaInfo, StepState};
use crate::long_wait::LongWait;
use crate::queue::Calling;
use crate::{Error, wire};

/// How long a wait lasts by default.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long one read is held while the status of a step is awaited. A saga may turn round, and so lose the chance of that status,
/// without any change of its status, and the server does not answer for that.
const HOLD_FOR_A_STEP: Duration = Duration::from_secs(1);

impl Saga {
    /// Waits until the saga has ended, or until it has a status. Set its options, then await it. The result is `None` if the
    /// time is over first; the saga goes on. The server holds the call, and answers as soon as the saga gets there.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let order = client.saga("order").wait("o-7001").status("CONFIRMED").timeout(Duration::from_secs(20)).await?;
    /// match order {
    ///     Some(order) => println!("{}", order.status),
    ///     None => println!("we are still at it"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Saga::get`]; [`Error::Config`] if the definition does not have the status.
    pub fn wait(&self, id: impl Into<String>) -> WaitCall {
        WaitCall { saga: self.clone(), key: self.key(id), status: None, while_status: None, timeout: TIMEOUT }
    }
}

/// A wait for a saga; set its options, then await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is waited for until it is awaited"]
pub struct WaitCall {
    saga: Saga,
    key: v1::SagaKey,
    status: Option<String>,
    while_status: Option<String>,
    timeout: Duration,
}

impl WaitCall {
    /// Waits until the saga has reached or passed this status, or cannot reach it any more. So look at the status of the
    /// result.
    pub fn status(mut self, status: impl Into<String>) -> Self {
        self.status = Some(status.into());
        self
    }

    /// Waits only while the saga has this status; empty: while it has none. Pass the status that you saw last, to hear of
    /// the next one.
    pub fn while_status(mut self, status: impl Into<String>) -> Self {
        self.while_status = Some(status.into());
        self
    }

    /// How long to wait. Default 60 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    async fn call(self) -> Result<Option<SagaInfo>, Error> {
        let wait = LongWait::begin(self.timeout);
        let mut awaited = None;
        let mut while_status = self.while_status.clone();
        // The first look says which version of the definition explains the awaited status.
        let mut hold = if self.status.is_some() { Duration::ZERO } else { wait.hold() };
        loop {
            let saga = self.look(hold, while_status.as_deref()).await?;
            if saga.is_finished() || self.while_status.as_ref().is_some_and(|status| saga.status != *status) {
                return Ok(Some(saga));
            }
            if let Some(status) = &self.status {
                if awaited.is_none() {
                    awaited = Some(self.awaited(status, saga.version).await?);
                }
                if saga.status == *status || awaited.as_ref().is_some_and(|awaited| awaited.is_over(&saga)) {
                    return Ok(Some(saga));
                }
                while_status = Some(saga.status);
            }
            if wait.is_over() {
                return Ok(None);
            }
            hold = match awaited {
                Some(Awaited::Steps(_)) => wait.hold().min(HOLD_FOR_A_STEP),
                Some(Awaited::Failure) | None => wait.hold(),
            };
        }
    }

    /// Reads the saga. The server may first wait up to `hold` for its end, or for another status than `while_status`.
    async fn look(&self, hold: Duration, while_status: Option<&str>) -> Result<SagaInfo, Error> {
        let make = |hold: Duration| v1::GetSagaRequest {
            saga: Some(self.key.clone()),
            shadow: self.saga.shadow,
            wait: (!hold.is_zero()).then(|| wire::to_duration(hold)),
            while_status: while_status.map(str::to_owned),
            ..Default::default()
        };
        let saga = self.saga.client.reading().long_poll(hold, make, saga_service::GET_SAGA).await?.saga;
        saga.map(SagaInfo::from_wire).ok_or_else(|| Error::Protocol { expected: "a saga", found: "none".to_owned() })
    }

    /// Finds out which steps give the saga this status. A look at the status alone could miss it, if the saga goes on
    /// quickly.
    async fn awaited(&self, status: &str, version: u32) -> Result<Awaited, Error> {
        let make = || v1::GetSagaDefinitionRequest {
            namespace: self.saga.client.namespace().to_owned(),
            name: self.saga.definition.clone(),
            version,
        };
        let response = self.saga.client.reading().read(make, saga_service::GET_SAGA_DEFINITION).await?;
        let definition = response.definition.and_then(|info| info.definition).unwrap_or_default();
        let steps = definition.steps.into_iter().filter(|step| step.status == status);
        let steps: Vec<_> = steps.map(|step| step.name).collect();
        if !steps.is_empty() {
            return Ok(Awaited::Steps(steps));
        }
        let cancelled = definition.cancelled.is_some_and(|end| end.status == status);
        if cancelled || definition.review.is_some_and(|review| review.status == status) {
            return Ok(Awaited::Failure);
        }
        Err(Error::Config { expected: "a status of the saga's definition", got: status.to_owned() })
    }
}

/// What gives a saga the awaited status.
enum Awaited {
    /// One of these steps.
    Steps(Vec<String>),
    /// A failure.
    Failure,
}

impl Awaited {
    /// Whether the saga has passed the status, or cannot reach it any more.
    fn is_over(&self, saga: &SagaInfo) -> bool {
        match self {
            Awaited::Steps(steps) => {
                let done = |step: &String| saga.step(step).is_some_and(|step| step.state == StepState::Done);
                saga.phase == Phase::Compensating || steps.iter().any(done)
            }
            Awaited::Failure => false,
        }
    }
}

impl IntoFuture for WaitCall {
    type Output = Result<Option<SagaInfo>, Error>;
    type IntoFuture = Calling<Option<SagaInfo>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}
