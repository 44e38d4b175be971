//! The items of a step, page by page.

use std::future::IntoFuture;

use super::{GetCall, Saga, StepStatus};
use crate::Error;
use crate::queue::Calling;

impl Saga {
    /// Shows the items of a [`Step::each`](super::Step::each), by index; by default the first 100. There are none before the step
    /// has begun.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let mut next = Some(0);
    /// while let Some(index) = next {
    ///     let page = client.saga("order").items("o-7001", "lines").from_index(index).with_payloads().await?;
    ///     for step in page.items.iter().flat_map(|item| &item.steps) {
    ///         println!("{} {} {:?}", step.name, step.state.as_str(), step.output);
    ///     }
    ///     next = page.next;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::Invalid`](crate::Reason::Invalid) if the saga has no such step with items; otherwise as for [`Saga::get`].
    pub fn items(&self, id: impl Into<String>, step: impl Into<String>) -> ItemsCall {
        let mut get = self.get(id);
        get.request.items_of = step.into();
        ItemsCall { get }
    }
}

/// A request for a page of items; set its options, then await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
#[non_exhaustive]
pub struct ItemsCall {
    get: GetCall,
}

impl ItemsCall {
    /// Begins at this index, such as the [`ItemPage::next`] of the previous page.
    pub fn from_index(mut self, index: u32) -> Self {
        self.get.request.items_from = index;
        self
    }

    /// The maximum number of items in a page, 1 to 1,000. Default 100.
    pub fn page_size(mut self, size: u32) -> Self {
        self.get.request.items_limit = size;
        self
    }

    /// Also returns the outputs of the items' steps.
    pub fn with_payloads(self) -> Self {
        Self { get: self.get.with_payloads() }
    }
}

impl IntoFuture for ItemsCall {
    type Output = Result<ItemPage, Error>;
    type IntoFuture = Calling<ItemPage>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let page = self.get.response().await?;
            let items =
                page.items.into_iter().map(|item| Item { index: item.index, steps: StepStatus::all(item.steps) });
            Ok(ItemPage { items: items.collect(), next: page.next_item })
        })
    }
}

/// A page of items.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ItemPage {
    /// The items, by index. There may be fewer than the page size, although there is a next page.
    pub items: Vec<Item>,
    /// The index at which the next page begins. `None`: this is the last page.
    pub next: Option<u32>,
}

/// One item of a [`Step::each`](super::Step::each).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Item {
    /// Its index in the list, from 0.
    pub index: u32,
    /// Its steps, in the order of the definition, with names such as `reserve[3]`.
    pub steps: Vec<StepStatus>,
}
