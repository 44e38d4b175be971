//! The printed result of a measurement.

use serde::Serialize;
use ticketrail_bench::{Figures, Measured};

use super::{BenchArgs, What, saga};
use crate::output::{Card, millis};

/// The result of a measurement, with its parameters.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    what: &'static str,
    over: &'static str,
    producers: usize,
    consumers: usize,
    unconfirmed: usize,
    prefetch: usize,
    outstanding: usize,
    size_bytes: u64,
    rate: Option<u32>,
    batch: usize,
    receive_batch: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    enqueue: Option<Line>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery: Option<Line>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ack: Option<Line>,
    errors: u64,
}

/// One kind of operation.
#[derive(Debug, Serialize)]
struct Line {
    messages: u64,
    took_ms: u64,
    messages_per_second: u64,
    p50_us: u64,
    p90_us: u64,
    p99_us: u64,
    p99_9_us: u64,
    max_us: u64,
}

impl Line {
    fn new(measured: &Measured) -> Self {
        let at = |quantile| measured.latency_us.value_at_quantile(quantile);
        let took_ms = millis(measured.took);
        Self {
            messages: measured.messages,
            took_ms,
            messages_per_second: measured.messages.saturating_mul(1_000).checked_div(took_ms).unwrap_or(0),
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p99_9_us: at(0.999),
            max_us: measured.latency_us.max(),
        }
    }

    fn text(&self) -> String {
        let ms = |us: u64| format!("{}.{:02}", us / 1_000, us % 1_000 / 10);
        format!(
            "{} messages in {}.{} s, {}/s; ms: p50 {} p90 {} p99 {} p99.9 {} max {}",
            self.messages,
            self.took_ms / 1_000,
            self.took_ms % 1_000 / 100,
            self.messages_per_second,
            ms(self.p50_us),
            ms(self.p90_us),
            ms(self.p99_us),
            ms(self.p99_9_us),
            ms(self.max_us)
        )
    }
}

impl Report {
    pub(crate) fn new(args: &BenchArgs, figures: &Figures) -> Self {
        let what = match args.what {
            What::Enqueue => "enqueue",
            What::Receive => "receive",
            What::Both => "both",
            What::Saga => "saga",
        };
        Self {
            what,
            over: if args.unary { "calls" } else { "streams" },
            producers: args.producers,
            consumers: args.consumers,
            unconfirmed: args.unconfirmed,
            prefetch: args.prefetch,
            outstanding: args.outstanding,
            size_bytes: args.size,
            rate: args.rate,
            batch: args.batch,
            receive_batch: args.receive_batch,
            enqueue: args.what.produces().then(|| Line::new(&figures.enqueue)),
            // Messages that were enqueued before the measurement waited for it to start, so their age has no meaning.
            delivery: (args.what == What::Both).then(|| Line::new(&figures.delivery)),
            ack: args.what.consumes().then(|| Line::new(&figures.ack)),
            errors: figures.errors(),
        }
    }
}

impl Card for Report {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let rate = self.rate.map_or_else(|| "as fast as it goes".to_owned(), |rate| format!("{rate}/s, open loop"));
        let in_flight = match self.over {
            "streams" => format!("{} unconfirmed and {} prefetched each", self.unconfirmed, self.prefetch),
            _ => format!("{} outstanding", self.outstanding),
        };
        let mut fields = vec![
            ("measured", format!("{} over {}, {rate}", self.what, self.over)),
            (
                "load",
                format!(
                    "{} producers, {} consumers, {in_flight}, {} bytes",
                    self.producers, self.consumers, self.size_bytes
                ),
            ),
        ];
        let lines = [("enqueue", &self.enqueue), ("until delivered", &self.delivery), ("ack", &self.ack)];
        fields.extend(lines.into_iter().filter_map(|(name, line)| Some((name, line.as_ref()?.text()))));
        fields.push(("errors", self.errors.to_string()));
        fields
    }
}

/// The result of `rail bench saga`, with its parameters.
#[derive(Debug, Serialize)]
pub(crate) struct SagaReport {
    what: &'static str,
    steps_each: usize,
    producers: usize,
    consumers: usize,
    outstanding: usize,
    size_bytes: u64,
    sagas: u64,
    sagas_per_second: u64,
    step: Line,
    plain: Line,
    errors: u64,
}

impl SagaReport {
    pub(crate) fn new(args: &BenchArgs, figures: &saga::Figures) -> Self {
        let step = Line::new(&figures.step);
        Self {
            what: "saga",
            steps_each: saga::STEPS,
            producers: args.producers,
            consumers: args.consumers,
            outstanding: args.outstanding,
            size_bytes: args.size,
            sagas: figures.sagas,
            sagas_per_second: figures.sagas.saturating_mul(1_000).checked_div(step.took_ms).unwrap_or(0),
            step,
            plain: Line::new(&figures.plain),
            errors: figures.errors,
        }
    }
}

impl Card for SagaReport {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let Self { steps_each, producers, consumers, outstanding, size_bytes, .. } = self;
        let clients = format!("{producers} producers, {consumers} consumers, {outstanding} in flight");
        vec![
            ("measured", format!("sagas of {steps_each} steps, after plain messages")),
            ("load", format!("{clients}, {size_bytes} bytes")),
            ("sagas", format!("{}, {}/s", self.sagas, self.sagas_per_second)),
            ("a step, until its ack", self.step.text()),
            ("a plain message", self.plain.text()),
            ("errors", self.errors.to_string()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;

    #[test]
    fn a_line_holds_rate_and_percentiles() {
        let mut measured = Measured::new(Instant::now()..Instant::now());
        (1..=1_000).for_each(|us| measured.record(Duration::from_micros(us), 1));
        measured.took = Duration::from_millis(500);
        let line = Line::new(&measured);
        assert_eq!((line.messages_per_second, line.p50_us, line.p99_us, line.max_us), (2_000, 500, 990, 1_000));
        assert!(line.text().contains("2000/s; ms: p50 0.50"), "{}", line.text());
    }
}
