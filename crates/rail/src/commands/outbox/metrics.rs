//! The metrics of the relay, for Prometheus.

use std::convert::Infallible;

use ticketrail_outbox::{Counts, Outbox, Status};
use tokio::net::TcpListener;

/// Each reader gets what the table says now, so nothing can be out of date: if PostgreSQL does not answer, neither does this.
pub(super) async fn serve(listener: &TcpListener, outbox: &Outbox, counts: &Counts) -> Infallible {
    let page =
        || async { outbox.status().await.map(|status| text(&status, counts)).map_err(|error| error.to_string()) };
    crate::metrics::serve(listener, page).await
}

/// The metrics: the end of the name, the type, and what it says.
const METRICS: [(&str, &str, &str); 5] = [
    ("lag_seconds", "gauge", "The age of the oldest pending row; 0: none is pending."),
    ("waiting_rows", "gauge", "Pending rows, capped at 100000."),
    ("refused_rows", "gauge", "Rows that were permanently refused."),
    ("published_total", "counter", "Rows that this relay has forwarded."),
    ("shards", "gauge", "Shards that this relay works on; 0: another relay does."),
];

fn text(status: &Status, counts: &Counts) -> String {
    let values = [
        status.lag().as_secs_f64(),
        number(status.waiting()),
        number(status.refused),
        number(counts.published()),
        number(counts.shards()),
    ];
    let line = |((name, kind, help), value)| {
        let name = format!("ticketrail_outbox_{name}");
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    };
    METRICS.into_iter().zip(values).map(line).collect()
}

/// Prometheus has no other numbers.
#[expect(clippy::cast_precision_loss, reason = "no table has 2^53 rows")]
fn number(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::METRICS;

    #[test]
    fn the_reference_lists_the_metrics_of_a_relay() {
        let line = |(name, kind, help)| format!("- `ticketrail_outbox_{name}`, {kind}: {help}\n");
        let text: String = METRICS.into_iter().map(line).collect();
        ticketrail_pages::check("metrics.md", "metrics of an outbox relay", &text);
    }
}
