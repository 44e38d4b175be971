//! The metrics of the relay, for Prometheus.

use std::convert::Infallible;
use std::time::Duration;

use ticketrail_outbox::{Counts, Outbox};
use tokio::net::TcpListener;

use crate::metrics::Page;

/// Each reader gets what the table says now, so nothing can be out of date: if PostgreSQL does not answer, neither does this.
pub(super) async fn serve(listener: &TcpListener, outbox: &Outbox, counts: &Counts) -> Infallible {
    let text = || async {
        let status = outbox.status().await.map_err(|error| error.to_string())?;
        Ok(page(status.lag(), status.waiting(), status.refused, counts).text())
    };
    crate::metrics::serve(listener, text).await
}

fn page(lag: Duration, waiting: u64, refused: u64, counts: &Counts) -> Page {
    let mut page = Page::default();
    page.gauge(
        "ticketrail_outbox_lag_seconds",
        "The age of the oldest pending row; 0: none is pending",
        lag.as_secs_f64(),
    );
    page.gauge("ticketrail_outbox_waiting_rows", "Pending rows, capped at 100000", waiting);
    page.gauge("ticketrail_outbox_refused_rows", "Rows that were permanently refused", refused);
    page.counter("ticketrail_outbox_published", "Rows that this relay has forwarded", counts.published());
    page.gauge("ticketrail_outbox_shards", "Shards that this relay works on; 0: another relay does", counts.shards());
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_the_metrics_of_a_relay() {
        let text = page(Duration::ZERO, 0, 0, &Counts::default()).reference();
        ticketrail_pages::check("metrics.md", "metrics of an outbox relay", &text);
    }
}
