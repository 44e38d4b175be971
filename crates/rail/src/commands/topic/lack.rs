//! What `rail topic` says about the events of a range that a topic does not keep.

use ticketrail_client::{Client, Cursor, EventPosition, Gap, ReadEvents};

use crate::output;

/// What a topic lacks of a range.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Lack {
    gap: Option<Gap>,
    /// Where `earliest` is, if the range begins there and the topic has had events before it.
    earliest: Option<u64>,
}

impl Lack {
    /// What a read has left out so far.
    pub(super) fn of(read: &ReadEvents, from: EventPosition) -> Self {
        let earliest = read.first_kept_sequence().filter(|first| *first > 1 && from == EventPosition::Earliest);
        Self { gap: read.gap(), earliest }
    }

    /// Asks before a cursor begins: until its upgrade is finalized, a cluster does not note on the cursor what a range of times lacks.
    pub(super) async fn ask(client: &Client, topic: &str, from: EventPosition, until: Option<EventPosition>) -> Self {
        let read = client.topic(topic).read().from(from).page_size(1);
        let mut read = until.into_iter().fold(read, ReadEvents::until);
        // The request that begins the cursor has the same conditions, and reports them in its own terms.
        read.next_page().await.map_or_else(|_| Self::default(), |_| Self::of(&read, from))
    }

    /// The events that are missing.
    pub(super) fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Takes the gap that a later answer has reported, unless it knows less.
    pub(super) fn update(&mut self, gap: Option<Gap>) {
        self.gap = self.gap.into_iter().chain(gap).max_by_key(|gap| gap.max_events);
    }

    /// The same for a cursor, which gets the result.
    pub(super) fn share_with(&mut self, cursor: &mut Cursor) {
        self.update(cursor.gap);
        cursor.gap = self.gap;
    }

    /// Says it, if there is anything to say.
    pub(super) fn say(&self) {
        match (self.gap, self.earliest) {
            (Some(gap), _) => output::say(format!("of this range, {gap}")),
            (None, Some(first)) => {
                output::say(format!(
                    "the kept events begin with number {first}; the topic does not have those before it"
                ));
            }
            (None, None) => {}
        }
    }
}
