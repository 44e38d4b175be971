//! When the events that a log does not keep were published. This tells whether a range that is given by times lacks events, and
//! about how many.
//!
//! The times are kept as a few spans, which are coarser the older they are. The time of the newest such event is always exact, so a
//! range that begins after it has no gap.

use crate::fault::Fault;
use crate::keys::{Builder, Key, Tag};
use crate::limits;
use crate::state::Txn;
use crate::topic::counters::TopicCounters;
use crate::topic::{self, TopicRecord, log::LogRecord};

/// The times of all events before the oldest kept one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct GoneRecord {
    /// At most [`limits::GONE_SPANS`], the oldest first. Each begins behind the one before it, and the first with event 1.
    #[prost(message, repeated, tag = "1")]
    pub spans: Vec<GoneSpan>,
}

/// Consecutive events that are not kept.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct GoneSpan {
    /// The sequence number of the last.
    #[prost(uint64, tag = "1")]
    pub last: u64,
    /// When the first was published, on cluster time.
    #[prost(uint64, tag = "2")]
    pub from_ms: u64,
    /// When the last was.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
    /// Whether these times are only limits, because the events are older than the format that notes their times.
    #[prost(bool, tag = "4")]
    pub is_estimate: bool,
}

/// A sequence number that is known to lie between two others, both included.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Boundary {
    pub lowest: u64,
    pub highest: u64,
}

impl Boundary {
    /// One that is known exactly.
    pub(crate) fn at(sequence: u64) -> Self {
        Self { lowest: sequence, highest: sequence }
    }
}

/// It lies among the keys of the log's cursors. No queue has the id 0.
pub(crate) fn gone_key(log: u64) -> Key {
    Builder::new(Tag::TopicLog).number(log).number(0).0
}

/// The record of a log. One that has none yet knows only that the events lie between the topic's creation and its oldest event.
pub(crate) fn read(txn: &Txn<'_>, log: &LogRecord) -> Result<GoneRecord, Fault> {
    if log.first <= 1 {
        return Ok(GoneRecord::default());
    }
    if let Some(record) = txn.record("the times of removed events", &gone_key(log.id))? {
        return Ok(record);
    }
    let from_ms = topic::stored(txn, &log.topic)?.map_or(0, |topic| topic.created_at_ms);
    let until_ms = if log.first < log.next { log.event(txn, log.first)?.at_ms } else { txn.header.cluster_ms };
    Ok(GoneRecord { spans: vec![GoneSpan { last: log.first.saturating_sub(1), from_ms, until_ms, is_estimate: true }] })
}

/// A topic gets a log: notes the events that it has had before.
pub(crate) fn begin(txn: &mut Txn<'_>, topic: &TopicRecord, counters: &TopicCounters) {
    let known = |time_ms: u64| (time_ms != 0).then_some(time_ms);
    let span = GoneSpan {
        last: counters.published,
        from_ms: known(counters.first_published_ms).unwrap_or(topic.created_at_ms),
        until_ms: known(counters.last_published_ms).unwrap_or(txn.header.cluster_ms),
        is_estimate: counters.first_published_ms == 0,
    };
    if counters.published > 0 {
        txn.put(gone_key(topic.log), &GoneRecord { spans: vec![span] });
    }
}

impl GoneRecord {
    /// Notes that the next event was removed.
    pub(crate) fn push(&mut self, sequence: u64, at_ms: u64) {
        match self.spans.last_mut() {
            Some(span) if span.from_ms == at_ms && !span.is_estimate => span.last = sequence,
            Some(_) | None => {
                self.spans.push(GoneSpan { last: sequence, from_ms: at_ms, until_ms: at_ms, is_estimate: false });
            }
        }
        if self.spans.len() > limits::GONE_SPANS {
            self.merge_two(at_ms);
        }
    }

    /// Merges the two neighbours that are shortest for their age. The first span may be an estimate, and stays as it is.
    fn merge_two(&mut self, newest_ms: u64) {
        let pairs = self.spans.iter().zip(self.spans.iter().enumerate().skip(1)).skip(1);
        let shortest = pairs.min_by_key(|(older, (_, newer))| {
            let length = newer.until_ms.saturating_sub(older.from_ms);
            length.saturating_mul(1 << 16).checked_div(newest_ms.saturating_sub(older.from_ms))
        });
        let Some((&GoneSpan { from_ms, .. }, (at, _))) = shortest else { return };
        if let Some(newer) = self.spans.get_mut(at) {
            newer.from_ms = from_ms;
            self.spans.remove(at.saturating_sub(1));
        }
    }

    /// The first event that was published at or after a time; `None`: all of these events are older.
    pub(crate) fn since(&self, time_ms: u64) -> Option<Boundary> {
        let mut first = 1;
        for span in &self.spans {
            if time_ms <= span.from_ms {
                return Some(Boundary::at(first));
            }
            let behind = span.last.saturating_add(1);
            if time_ms <= span.until_ms {
                return Some(match span.is_estimate {
                    true => Boundary { lowest: first, highest: behind },
                    false => Boundary { lowest: first.saturating_add(1), highest: span.last },
                });
            }
            first = behind;
        }
        None
    }
}
