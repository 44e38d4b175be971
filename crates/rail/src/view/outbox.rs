//! How an outbox is printed.

use serde::Serialize;
use ticketrail_outbox::{COUNTED, HeldUp, Home, Refused, ShardStatus, Status};

use crate::output::{Card, millis, short};

/// What waits in an outbox.
#[derive(Debug, Serialize)]
pub(crate) struct OutboxCard {
    /// Where the rows go.
    home: Option<Home>,
    /// From 100,000 on, there may be more.
    waiting: u64,
    /// The age of the oldest row that waits.
    lag_ms: u64,
    refused: u64,
    first_refused: Vec<Refused>,
    /// Rows that wait for a full queue or the like.
    first_held_up: Vec<HeldUp>,
    shards: Vec<ShardLine>,
}

#[derive(Debug, Serialize)]
struct ShardLine {
    shard: i32,
    waiting: u64,
    lag_ms: u64,
}

impl OutboxCard {
    pub(crate) fn new(status: Status) -> Self {
        let (waiting, lag_ms) = (status.waiting(), millis(status.lag()));
        let Status { home, shards, refused, first_refused, first_held_up } = status;
        let line = |ShardStatus { shard, waiting, lag }| ShardLine { shard, waiting, lag_ms: millis(lag) };
        let shards = shards.into_iter().map(line).collect();
        Self { home, waiting, lag_ms, refused, first_refused, first_held_up, shards }
    }
}

fn lag(ms: u64) -> String {
    short(std::time::Duration::from_millis(ms))
}

/// A number of rows. Where the counting stopped, there may be more.
fn rows(count: u64, is_all: bool) -> String {
    if is_all { count.to_string() } else { format!("{count} or more") }
}

impl Card for OutboxCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let Self { home, waiting, lag_ms, refused, first_refused, first_held_up, shards } = self;
        let is_all = shards.iter().all(|shard| shard.waiting < COUNTED);
        let mut fields = vec![("waiting", rows(*waiting, is_all)), ("lag", lag(*lag_ms))];
        if shards.len() > 1 {
            let line = |ShardLine { shard, waiting, lag_ms }: &ShardLine| {
                format!("{shard}: {} waiting, lag {}", rows(*waiting, *waiting < COUNTED), lag(*lag_ms))
            };
            fields.extend(shards.iter().map(|shard| ("shard", line(shard))));
        }
        let row = |HeldUp { id, to, reason }: &HeldUp| format!("{id} to {to}: {reason}");
        fields.extend(first_held_up.iter().map(|held_up| ("waits", row(held_up))));
        fields.push(("permanently refused", rows(*refused, *refused < COUNTED)));
        let row = |Refused { id, event_id: _, to, error }: &Refused| format!("{id} to {to}: {error}");
        fields.extend(first_refused.iter().map(|refused| ("row", row(refused))));
        fields.push(("goes to", home.as_ref().map_or_else(|| "no relay has worked yet".to_owned(), Home::to_string)));
        fields
    }
}
