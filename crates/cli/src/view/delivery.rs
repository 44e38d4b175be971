//! How deliveries are printed.

use std::collections::BTreeMap;

use serde::Serialize;
use ticketrail_client::saga::{SagaDelivery, SagaKey};
use ticketrail_client::{Delivery, TakenMessage};

use super::message::{BODY_WIDTH, MessageView};
use super::ms;
use crate::output::{Row, cut, millis};
use crate::parse;

/// A message with its lease.
#[derive(Debug, Serialize)]
pub struct DeliveryLine {
    #[serde(flatten)]
    message: MessageView,
    receive_count: u32,
    failures: u32,
    /// `None`: the message was acked as it was received.
    lease_remaining_ms: Option<u64>,
    lease_token: Option<String>,
    /// The step of a saga that the message belongs to. Then the body is the saga's input.
    #[serde(skip_serializing_if = "Option::is_none")]
    saga: Option<StepView>,
}

/// The step of a saga that a delivery carries out or undoes.
#[derive(Debug, Serialize)]
pub struct StepView {
    namespace: String,
    definition: String,
    id: String,
    step: String,
    undo: bool,
    idempotency_key: String,
    forward_key: String,
    /// The outputs of earlier steps, and of a step that is undone, if they are text.
    outputs: BTreeMap<String, String>,
    /// Those that are not text.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    outputs_base64: BTreeMap<String, String>,
}

impl StepView {
    /// Such as `undo pay of order o-7001`.
    pub fn name(&self) -> String {
        let Self { definition, id, step, undo, .. } = self;
        format!("{}{step} of {definition} {id}", if *undo { "undo " } else { "" })
    }

    /// The step of a delivery.
    pub fn new(delivery: &SagaDelivery) -> Self {
        let forward_key = delivery.forward_key();
        let SagaDelivery { saga, step, undo, idempotency_key, outputs } = delivery.clone();
        let SagaKey { namespace, definition, id } = saga;
        let (mut texts, mut others) = (BTreeMap::new(), BTreeMap::new());
        for (step, output) in outputs {
            match std::str::from_utf8(&output) {
                Ok(text) => texts.insert(step, text.to_owned()),
                Err(_) => others.insert(step, parse::base64_text(&output)),
            };
        }
        Self {
            namespace,
            definition,
            id,
            step,
            undo,
            idempotency_key,
            forward_key,
            outputs: texts,
            outputs_base64: others,
        }
    }
}

impl DeliveryLine {
    /// A message that was acked as it was received.
    pub fn taken(taken: TakenMessage) -> Self {
        Self {
            message: MessageView::new(taken.message),
            receive_count: taken.receive_count,
            failures: taken.failures,
            lease_remaining_ms: None,
            lease_token: None,
            // No receive of this kind gets a message of a saga.
            saga: None,
        }
    }

    /// The line of a delivery with a lease.
    pub fn new(delivery: &Delivery) -> Self {
        Self {
            message: MessageView::delivered(delivery),
            receive_count: delivery.receive_count,
            failures: delivery.failures,
            lease_remaining_ms: Some(millis(delivery.lease_remaining())),
            lease_token: Some(parse::token_text(&delivery.token)),
            saga: delivery.saga.as_ref().map(StepView::new),
        }
    }

    /// What people must know of the step that it carries out or undoes: the table has no room for it.
    pub fn says(&self) -> Option<String> {
        let StepView { definition, id, step, undo, idempotency_key, .. } = self.saga.as_ref()?;
        let work = if *undo { "undo step" } else { "step" };
        Some(format!("{}: {work} {step} of saga {definition} {id}, key {idempotency_key}", self.message.id))
    }
}

impl Row for DeliveryLine {
    const COLUMNS: &'static [&'static str] = &["ID", "RECEIVED", "FAILED", "LEASE", "TOKEN", "BODY"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.message.id.clone(),
            self.receive_count.to_string(),
            self.failures.to_string(),
            ms(self.lease_remaining_ms),
            self.lease_token.clone().unwrap_or_else(|| "acked".to_owned()),
            cut(&self.message.body_text(), BODY_WIDTH),
        ]
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_step_shows_all_that_its_worker_needs() {
        let saga = SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o-1".into() };
        let outputs = [("reserve".to_owned(), Bytes::from("shelf 7")), ("scan".to_owned(), Bytes::from(vec![0xff]))];
        let step = SagaDelivery {
            saga,
            step: "pay".into(),
            undo: true,
            idempotency_key: "shop|order|pay|undo|o-1".into(),
            outputs: outputs.into(),
        };
        let json = serde_json::to_value(StepView::new(&step)).expect("JSON");
        let expected = serde_json::json!({
            "namespace": "shop", "definition": "order", "id": "o-1", "step": "pay", "undo": true,
            "idempotency_key": "shop|order|pay|undo|o-1", "forward_key": "shop|order|pay|do|o-1",
            "outputs": {"reserve": "shelf 7"}, "outputs_base64": {"scan": parse::base64_text(&[0xff])},
        });
        assert_eq!(json, expected);
    }
}
