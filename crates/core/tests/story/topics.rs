//! What may happen to topics.

use std::collections::BTreeMap;

use proptest::prelude::*;
use ticketrail_core::command::{
    Command, Content, CreateTopic, DeleteTopic, EventFilter, Publish, Subscribe, TagCondition, TopicRef, Unsubscribe,
};

use super::queue;

const TOPICS: [(&str, &str); 3] = [("default", "order-events"), ("default", "prices"), ("shop", "order-events")];

/// What is done to a topic.
#[derive(Debug, Clone)]
pub(crate) enum TopicAct {
    Create(u8, Option<u64>),
    Delete(u8),
    Subscribe { topic: u8, queue: u8, filter: u8, on_full: i32, auto_create: bool },
    Unsubscribe(u8, u8),
}

/// An event to publish.
#[derive(Debug, Clone)]
pub(crate) struct NewEvent {
    topic: u8,
    /// 0: none.
    id: u8,
    /// 0: none.
    aggregate: u8,
    placed: bool,
    region: u8,
    size: usize,
    /// 0: none.
    seller: u8,
}

pub(crate) fn topic(pick: u8) -> TopicRef {
    let (namespace, name) = TOPICS[pick as usize % TOPICS.len()];
    TopicRef { namespace: namespace.into(), name: name.into() }
}

fn filter(pick: u8) -> EventFilter {
    let condition = |any_of: &[&str], prefixes: &[&str]| TagCondition {
        tag: "region".into(),
        any_of: any_of.iter().map(|text| text.to_string()).collect(),
        prefixes: prefixes.iter().map(|text| text.to_string()).collect(),
    };
    let tags = match pick {
        0 => vec![condition(&["eu1"], &[])],
        1 => vec![condition(&["us"], &["eu"])],
        2 => vec![condition(&[], &[""]), condition(&["eu1", "eu2"], &[])],
        // Refused.
        3 => vec![condition(&[], &[])],
        _ => Vec::new(),
    };
    EventFilter { types: if pick == 4 { vec!["OrderPlaced".into()] } else { Vec::new() }, tags }
}

impl TopicAct {
    pub(crate) fn command(&self) -> Command {
        match self {
            TopicAct::Create(pick, dedup_window_ms) => Command::CreateTopic(CreateTopic {
                topic: Some(topic(*pick)),
                dedup_window_ms: *dedup_window_ms,
                retention: None,
            }),
            TopicAct::Delete(pick) => Command::DeleteTopic(DeleteTopic { topic: Some(topic(*pick)) }),
            TopicAct::Subscribe { topic: pick, queue: of, filter: by, on_full, auto_create } => {
                Command::Subscribe(Subscribe {
                    topic: Some(topic(*pick)),
                    queue: queue(*of).name,
                    filter: Some(filter(*by)),
                    on_full: *on_full,
                    auto_create: *auto_create,
                    from: None,
                })
            }
            TopicAct::Unsubscribe(pick, of) => {
                Command::Unsubscribe(Unsubscribe { topic: Some(topic(*pick)), queue: queue(*of).name })
            }
        }
    }
}

impl NewEvent {
    pub(super) fn sold_by(self, seller: u8) -> Self {
        Self { seller, ..self }
    }

    pub(crate) fn publish(&self) -> Publish {
        let named = |kind: &str, number: u8| if number == 0 { String::new() } else { format!("{kind}{number}") };
        let mut tags = BTreeMap::new();
        if self.region > 0 {
            tags.insert("region".to_owned(), ["us", "eu1", "eu2", "asia"][self.region as usize % 4].to_owned());
        }
        let r#type = if self.placed { "OrderPlaced" } else { "OrderPaid" }.to_owned();
        let content = Content { body: vec![b'e'; self.size].into(), r#type, tags, ..Content::default() };
        Publish {
            topic: Some(topic(self.topic)),
            event_id: named("e", self.id),
            aggregate_id: named("g", self.aggregate),
            version: self.id.into(),
            message: Some(super::keys::sold_by(self.seller, content)),
        }
    }
}

fn pick() -> impl Strategy<Value = u8> {
    prop_oneof![6 => Just(0u8), 1 => 1u8..3]
}

pub(crate) fn topic_act() -> impl Strategy<Value = TopicAct> {
    let window = prop_oneof![2 => Just(None), 4 => (1_000u64..20_000).prop_map(Some), 1 => Just(Some(999u64))];
    prop_oneof![
        2 => (pick(), window).prop_map(|(topic, window)| TopicAct::Create(topic, window)),
        1 => pick().prop_map(TopicAct::Delete),
        12 => (pick(), 0u8..5, 0u8..12, 0i32..4, proptest::bool::weighted(0.9)).prop_map(|(topic, queue, filter, on_full, auto_create)| {
            // One thing wrong at a time, and seldom.
            let on_full = if on_full == 3 && filter != 11 { 2 } else { on_full };
            TopicAct::Subscribe { topic, queue, filter, on_full, auto_create }
        }),
        2 => (pick(), 0u8..5).prop_map(|(topic, queue)| TopicAct::Unsubscribe(topic, queue)),
    ]
}

pub(crate) fn event() -> impl Strategy<Value = NewEvent> {
    let size = prop_oneof![8 => 0usize..60, 1 => 4_000usize..9_000];
    (pick(), prop_oneof![2 => Just(0u8), 3 => 1u8..6], 0u8..4, any::<bool>(), 0u8..5, size).prop_map(
        |(topic, id, aggregate, placed, region, size)| NewEvent {
            topic,
            id,
            aggregate,
            placed,
            region,
            size,
            seller: 0,
        },
    )
}
