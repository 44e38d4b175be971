//! Starting sagas.

use std::future::IntoFuture;
use std::time::SystemTime;

use bytes::Bytes;
use serde::Serialize;
use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::{Phase, Saga};
use crate::call::Attempt;
use crate::hook::{self, Operation, Outgoing};
use crate::queue::Calling;
use crate::retry::Attempts;
use crate::{Client, Error, Position, sharing, wire};

impl Saga {
    /// Starts a saga with `input` as JSON, at most 1 MiB. Set its options, then await it, or give it to a
    /// [`Commit`](crate::Commit).
    ///
    /// The id is your own, such as an order number; 1 to 200 bytes. A second start with the same id and input finds the
    /// first saga, so a start can be repeated. Never use an id for another saga: workers recognise repeats by it.
    ///
    /// ```no_run
    /// # #[derive(serde::Serialize)] struct Order { items: Vec<String> }
    /// # async fn example(client: ticketrail_client::Client, order: Order) -> Result<(), ticketrail_client::Error> {
    /// let started = client.saga("order").start("o-7001", &order).search_key("shopper-9").await?;
    /// if started.phase.is_final() {
    ///     println!("it has ended already");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagaDefinitionNotFound`](crate::Reason::SagaDefinitionNotFound) if the definition is not stored;
    /// [`Reason::SagaExists`](crate::Reason::SagaExists) if the id has another input;
    /// [`Reason::QueueFull`](crate::Reason::QueueFull) if the queue of a step is full and the policy does not wait;
    /// [`Reason::Invalid`](crate::Reason::Invalid) if a condition or a list of the definition cannot be read from this input;
    /// otherwise as for every change.
    pub fn start<T: Serialize + ?Sized>(&self, id: impl Into<String>, input: &T) -> StartCall {
        let input = wire::json("a value that can be written as JSON", input);
        let call = self.start_bytes(id, Bytes::new());
        match input {
            Ok(input) => call.set(|request| request.input = input).content_type("application/json"),
            Err(error) => StartCall { request: Err(error), ..call },
        }
    }

    /// As [`Saga::start`], with an input of any format, at most 1 MiB.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.saga("order").start_bytes("o-7001", "<order/>").content_type("application/xml").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn start_bytes(&self, id: impl Into<String>, input: impl Into<Bytes>) -> StartCall {
        let request = v1::StartSagaRequest {
            saga: Some(self.key(id)),
            input: input.into(),
            shadow: self.shadow,
            ..Default::default()
        };
        StartCall { client: self.client.clone(), request: Ok(request) }
    }
}

/// The start of a saga; set its options, then await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is started until it is awaited"]
pub struct StartCall {
    client: Client,
    request: Result<v1::StartSagaRequest, Error>,
}

impl StartCall {
    fn set(mut self, set: impl FnOnce(&mut v1::StartSagaRequest)) -> Self {
        if let Ok(request) = &mut self.request {
            set(request);
        }
        self
    }

    /// The input's media type; at most 256 bytes.
    pub fn content_type(self, content_type: impl Into<String>) -> Self {
        self.set(|request| request.content_type = content_type.into())
    }

    /// Adds a key by which the saga can be found, such as a customer's number; 1 to 256 bytes. At most three.
    pub fn search_key(self, key: impl Into<String>) -> Self {
        self.set(|request| request.search_keys.push(key.into()))
    }

    /// Cancels the saga if it has not reached its pivot by then, at most 366 days ahead. Default: the deadline of the
    /// definition.
    pub fn deadline_at(self, at: SystemTime) -> Self {
        self.set(|request| request.deadline = Some(at.into()))
    }

    /// Sets a header on every message of the saga; at most 16 KiB of names and values together. With the feature `opentelemetry`,
    /// the current span is added as `traceparent`, so the saga's steps are part of its trace.
    pub fn header(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.set(|request| drop(request.headers.insert(name.into(), value.into())))
    }

    /// The priority of the saga's messages, 0 to 9; 9 is the highest. Default 4. An undo has at least 4.
    pub fn priority(self, priority: u8) -> Self {
        self.set(|request| request.priority = Some(priority.into()))
    }

    pub(super) fn into_wire(self) -> Result<v1::StartSagaRequest, Error> {
        let request = self.request;
        #[cfg(feature = "opentelemetry")]
        let request =
            request.map(|wire| v1::StartSagaRequest { headers: crate::trace::with_span(wire.headers), ..wire });
        request
    }
}

impl IntoFuture for StartCall {
    type Output = Result<Started, Error>;
    type IntoFuture = Calling<Started>;

    fn into_future(self) -> Self::IntoFuture {
        #[cfg(feature = "opentelemetry")]
        let caller = opentelemetry::Context::current();
        let starting = async move {
            let (client, saga) = (&self.client.clone(), self.request.as_ref().map_err(Error::clone)?.saga.as_ref());
            let outgoing = Outgoing::of_saga(Operation::Start, saga);
            let call = move |headers| async move {
                let mut request = self.into_wire()?;
                hook::add(&mut request.headers, &headers);
                let definition = request.saga.as_ref().map(|saga| saga.definition.clone()).unwrap_or_default();
                sharing::send(client, &definition, request, |request, attempts| alone(client, request, attempts)).await
            };
            client.hooks.send(outgoing, call).await
        };
        #[cfg(feature = "opentelemetry")]
        let starting = opentelemetry::trace::FutureExt::with_context(starting, caller);
        Box::pin(starting)
    }
}

async fn alone(client: &Client, request: v1::StartSagaRequest, attempts: Attempts) -> Result<Started, Error> {
    let make = |attempt: Attempt| v1::StartSagaRequest {
        request_id: Some(attempt.id),
        fences: client.fences(),
        ..request.clone()
    };
    let read = |mut response: v1::StartSagaResponse| {
        let position = Position::from_wire(response.position.take());
        Ok(Ok(Started::from_wire(response, position)))
    };
    client.changing().change_within(attempts, make, saga_service::START_SAGA, read).await
}

/// A started saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Started {
    /// Whether it had started before.
    pub already_started: bool,
    /// Its phase. [`Phase::Compensated`] if it was cancelled before it could start, or has failed at once, as on a condition.
    pub phase: Phase,
    /// The version of its definition.
    pub version: u32,
    /// The log position of the start.
    pub position: Position,
}

impl Started {
    pub(crate) fn from_wire(response: v1::StartSagaResponse, position: Position) -> Self {
        let phase = Phase::from_wire(response.phase());
        Self { already_started: response.already_started, phase, version: response.version, position }
    }
}
