//! The limits of keys in the black-box form: by what clients saw, and by their own clock alone.
//!
//! A limit is judged over the spans of time in which it applied for certain, and by the deliveries whose receive began and ended
//! within such a span. Deliveries that no client heard of, and a lease clock that stood still, can only lower what is counted.

use std::collections::BTreeMap;

use super::Findings;
use super::group_order::leased_until;
use crate::case::{Case, MS};
use crate::format::{Kind, Settings};
use crate::key_settings::{KeyRate, KeySettings, MESSAGE};
use crate::story::{End, NONE, OpRow};

/// The longest run of deliveries that is compared with a rate.
const WINDOW: usize = 500;

/// Something that was certain from one time to another, in nanoseconds.
struct Span<T> {
    from: u64,
    until: u64,
    value: T,
}

impl<T> Span<T> {
    fn covers(&self, op: &OpRow) -> bool {
        self.from <= op.t0 && op.t1 <= self.until
    }
}

/// A delivery: its place in the story, and its receive.
type Delivered<'a> = (u32, &'a OpRow);

pub(super) fn judge(case: &Case, out: &mut Findings) {
    let story = &case.story;
    for (queue, _) in story.queues() {
        let timeline = timeline(case, queue);
        for (key, deliveries) in deliveries(case, queue, &timeline) {
            let name = format!("key {key:?} of {}", story.queue(queue));
            for span in spans(&timeline, |settings| settings.limits(key).paused) {
                for (got, _) in within(&deliveries, &span) {
                    let delivery = || case.delivery(&story.got[got as usize]);
                    out.expect(!span.value, || format!("{name} was paused, but there is {}", delivery()));
                }
            }
            for span in spans(&timeline, |settings| settings.limits(key).max_leased).iter().filter(|it| it.value > 0) {
                leases(case, &name, span.value, &within(&deliveries, span), out);
            }
            for span in spans(&timeline, |settings| settings.limits(key).rate) {
                let Some(limit) = span.value else { continue };
                rate(case, &name, limit, within(&deliveries, &span), out);
            }
        }
    }
}

/// The settings of a queue between its changes, from its creation on. It ends at the first change that leaves them in doubt: one
/// whose outcome is unknown, one that overlaps the one before, or a deletion.
fn timeline(case: &Case, queue: u32) -> Vec<Span<KeySettings>> {
    let story = &case.story;
    let mut timeline: Vec<Span<KeySettings>> = Vec::new();
    let has_key_by = |(op, set): &(u32, Settings)| story.ops[*op as usize].queue == queue && set.key_by.is_some();
    // The history does not tell when the defaults of a namespace applied.
    let inherits =
        story.namespaces.iter().any(|(ns, _)| story.queue_name(queue).is_some_and(|it| it.namespace() == ns));
    if inherits || !story.settings.iter().any(has_key_by) {
        return timeline;
    }
    let changes = |op: &OpRow| {
        matches!(op.kind, Kind::Create | Kind::Update | Kind::PutKeyRule | Kind::DeleteKeyRule | Kind::Delete)
    };
    for (number, op) in
        (0u32..).zip(&story.ops).filter(|(_, op)| op.queue == queue && op.end != End::Fail && changes(op))
    {
        let mut settings = match timeline.last_mut() {
            Some(last) => {
                last.until = op.t0;
                last.value.clone()
            }
            None if op.kind == Kind::Create => KeySettings::default(),
            None => break,
        };
        if timeline.last().is_some_and(|last| op.t0 < last.from) {
            timeline.pop();
            break;
        }
        if !op.is_ok() || op.kind == Kind::Delete {
            break;
        }
        story.settings.iter().filter(|(of, _)| *of == number).for_each(|(_, set)| settings.update(set));
        story.rules.iter().filter(|(of, _)| *of == number).for_each(|(_, change)| _ = settings.put(change));
        timeline.push(Span { from: op.t1, until: u64::MAX, value: settings });
    }
    timeline
}

/// The spans in which something about the settings stayed the same. A change is atomic, so one that leaves it alone ends no span.
fn spans<'a, T: PartialEq>(timeline: &'a [Span<KeySettings>], of: impl Fn(&'a KeySettings) -> T) -> Vec<Span<T>> {
    let mut spans: Vec<Span<T>> = Vec::new();
    for span in timeline {
        let value = of(&span.value);
        match spans.last_mut() {
            Some(last) if last.value == value => last.until = span.until,
            Some(_) | None => spans.push(Span { from: span.from, until: span.until, value }),
        }
    }
    spans
}

/// The deliveries from a queue whose key is certain, by that key.
fn deliveries<'a>(case: &'a Case, queue: u32, timeline: &[Span<KeySettings>]) -> BTreeMap<&'a str, Vec<Delivered<'a>>> {
    let (story, sources) = (&case.story, spans(timeline, |settings| settings.key_by.as_str()));
    let mut by_key: BTreeMap<&str, Vec<Delivered<'_>>> = BTreeMap::new();
    if sources.is_empty() {
        return by_key;
    }
    for (number, got) in (0u32..).zip(&story.got).filter(|(_, got)| got.queue == queue && got.dead == NONE) {
        let Some(sent) = case.index.sent(got.v).map(|sent| &story.sent[sent as usize]) else { continue };
        let source = sources.iter().find(|span| span.covers(&story.ops[sent.op as usize]));
        if let Some(key) = source.and_then(|span| sent.m.key(span.value)) {
            by_key.entry(key).or_default().push((number, &story.ops[got.op as usize]));
        }
    }
    by_key
}

fn within<'a, T>(deliveries: &[Delivered<'a>], span: &Span<T>) -> Vec<Delivered<'a>> {
    deliveries.iter().filter(|(_, op)| span.covers(op)).copied().collect()
}

/// No more than `most` of these leases were held for certain at one time. The deliveries are in the order of their answers.
fn leases(case: &Case, name: &str, most: u64, deliveries: &[Delivered<'_>], out: &mut Findings) {
    let story = &case.story;
    let removed: Vec<&OpRow> = story.ops.iter().filter(|op| op.kind == Kind::Delete && op.end != End::Fail).collect();
    let mut ends: Vec<u64> = Vec::new();
    for (got, op) in deliveries.iter().filter(|(got, _)| !story.got[*got as usize].taken) {
        ends.push(leased_until(case, *got, &removed));
        ends.retain(|end| *end > op.t1);
        out.expect(ends.len() as u64 <= most, || {
            let (held, delivery) = (ends.len(), case.delivery(&story.got[*got as usize]));
            format!("clients held {held} leases of {name} with {delivery}, but its max_leased is {most}")
        });
    }
}

/// No run of these deliveries is longer than the burst and the rate allow, from the begin of its first receive to the end of its last.
fn rate(case: &Case, name: &str, limit: KeyRate, mut deliveries: Vec<Delivered<'_>>, out: &mut Findings) {
    deliveries.sort_by_key(|(_, op)| op.t0);
    for (at, (got, first)) in deliveries.iter().enumerate() {
        let mut end = first.t1;
        let excess = (1u64..).zip(deliveries[at..].iter().take(WINDOW)).find_map(|(count, (_, op))| {
            end = end.max(op.t1);
            let span = end - first.t0;
            // The lease clock counts whole milliseconds.
            let ms = span.saturating_add(case.slack(span)) / MS + 1;
            (count * MESSAGE > limit.full().saturating_add(ms.saturating_mul(limit.milli)))
                .then_some((count, span / MS))
        });
        out.expect(excess.is_none(), || {
            let ((count, ms), delivery) = (excess.unwrap_or_default(), case.delivery(&case.story.got[*got as usize]));
            format!(
                "clients got {count} messages of {name} within {ms} ms, from {delivery} on, beyond its burst of {} and its rate of {} in 1,000 s",
                limit.burst, limit.milli
            )
        });
    }
}
