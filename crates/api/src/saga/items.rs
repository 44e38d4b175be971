//! The page of items that `GetSaga` adds to a saga.

use std::time::Duration;

use ticketrail_core::command::SagaKey;
use ticketrail_core::query::SagaItemPage;
use ticketrail_core::{Answer, Query, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;
use ticketrail_proto::v1;

use crate::call;
use crate::convert::field;
use crate::convert::saga::info;
use crate::status::{FieldError, Refusal};

/// The page that a request asks for.
pub(super) struct Items {
    step: String,
    from: u32,
    limit: usize,
    with_payloads: bool,
}

impl Items {
    /// `None`: the request asks for no items.
    pub(super) fn of(wire: &v1::GetSagaRequest) -> Result<Option<Self>, Refusal> {
        if wire.items_of.is_empty() {
            return Ok(None);
        }
        field::at_most("items_limit", "items", wire.items_limit as usize, limits::PAGE)?;
        let (step, limit) = (field::queue_name("items_of", wire.items_of.clone())?, call::page_size(wire.items_limit)?);
        Ok(Some(Self { step, from: wire.items_from, limit, with_payloads: wire.with_payloads }))
    }

    /// Adds the page to a response. The saga has just been read here, so this node's state is recent enough.
    pub(super) async fn add(
        self,
        handle: &Handle,
        saga: SagaKey,
        response: &mut v1::GetSagaResponse,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let Self { step, from, limit, with_payloads } = self;
        let query = Query::SagaItems { saga, step: step.clone(), from, limit, with_payloads };
        let (answer, _) = call::ask(handle, query, Freshness::StaleOk, timeout).await?;
        let Answer::SagaItems(found) = answer else { return Err(Refusal::mismatch("a page of items")) };
        let Some(SagaItemPage { items, next }) = found else {
            let reason =
                format!("expected a step with `each`, but the saga has none named {step:?}; see `rail saga show`");
            return Err(FieldError::new("items_of", reason).into());
        };
        (response.items, response.next_item) = (items.into_iter().map(info::item).collect(), next);
        Ok(())
    }
}
