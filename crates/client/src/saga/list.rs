//! Lists of sagas.

use std::future::IntoFuture;
use std::time::Duration;

use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::{Phase, Saga, SagaInfo};
use crate::queue::Calling;
use crate::{Client, Error, wire};

impl Saga {
    /// Lists the sagas of this definition by phase, and within a phase those that have been in it for the longest time first. By
    /// default, it shows a page of up to 100. It shows shadows too: see [`SagaInfo::shadow`].
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ticketrail_client::saga::Phase;
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let hour = Duration::from_secs(3_600);
    /// let late = client.saga("order").list().phase(Phase::Compensating).older_than(hour).await?;
    /// for saga in late.sagas {
    ///     println!("{} {}", saga.key.id, saga.status);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every read.
    pub fn list(&self) -> ListCall {
        ListCall::new(&self.client, self.definition.clone())
    }
}

/// A request for a page of sagas; await it. A saga must match all filters that are set.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct ListCall {
    client: Client,
    request: v1::ListSagasRequest,
}

impl ListCall {
    /// The sagas of one definition; empty: all.
    pub(crate) fn new(client: &Client, definition: String) -> Self {
        let namespace = client.namespace().to_owned();
        Self { client: client.clone(), request: v1::ListSagasRequest { namespace, definition, ..Default::default() } }
    }

    /// Only sagas in this phase. [`Phase::Other`]: in any phase.
    pub fn phase(mut self, phase: Phase) -> Self {
        self.request.phase = phase.to_wire().into();
        self
    }

    /// Only sagas with a step that needs a person.
    pub fn stuck(mut self) -> Self {
        self.request.stuck = true;
        self
    }

    /// Only sagas with a step or an undo that has failed 5 times or more, and is still being retried.
    pub fn failing(mut self) -> Self {
        self.request.failing = true;
        self
    }

    /// Only sagas with this status. The server looks at 1,000 sagas for a page, so a page may be empty and still have a
    /// [`SagaPage::next`].
    pub fn status(mut self, status: impl Into<String>) -> Self {
        self.request.status = status.into();
        self
    }

    /// Begins with the saga that entered its phase last, over all phases; with a search key, with the one that started last. A
    /// saga that enters another phase meanwhile moves to the top, so later pages do not have it.
    pub fn newest_first(mut self) -> Self {
        self.request.newest_first = true;
        self
    }

    /// Only sagas with this search key, or this id.
    pub fn search_key(mut self, key: impl Into<String>) -> Self {
        self.request.search_key = key.into();
        self
    }

    /// Only sagas that have been in their phase for at least this long.
    pub fn older_than(mut self, age: Duration) -> Self {
        self.request.older_than = Some(wire::to_duration(age));
        self
    }

    /// The maximum number of sagas in a page, 1 to 1,000. Default 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.request.page_size = size;
        self
    }

    /// Continues after a previous page: its [`SagaPage::next`].
    pub fn after(mut self, token: impl Into<String>) -> Self {
        self.request.page_token = token.into();
        self
    }
}

impl IntoFuture for ListCall {
    type Output = Result<SagaPage, Error>;
    type IntoFuture = Calling<SagaPage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.client.reading().read(|| self.request.clone(), saga_service::LIST_SAGAS).await?;
            let sagas = page.sagas.into_iter().map(SagaInfo::from_wire).collect();
            Ok(SagaPage { sagas, next: wire::maybe_text(page.next_page_token) })
        })
    }
}

/// A page of sagas.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct SagaPage {
    /// The sagas, with their [current steps](SagaInfo::current), but without other steps, events and payloads.
    pub sagas: Vec<SagaInfo>,
    /// The token of the next page, for [`ListCall::after`]. `None`: this is the last page.
    pub next: Option<String>,
}
