//! The metrics of the relay, for Prometheus.

use std::convert::Infallible;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use ticketrail_outbox::{Counts, Outbox, Status};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

/// How long one reader may take.
const READER: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted, since there may be too many open files.
const PAUSE: Duration = Duration::from_secs(1);

/// Answers one reader after the other. Each gets what the table says now, so nothing can be out of date: if PostgreSQL
/// does not answer, neither does this.
pub(super) async fn serve(listener: &TcpListener, outbox: &Outbox, counts: &Counts) -> Infallible {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let answer = service_fn(async |_| {
            let (status, text) = match outbox.status().await {
                Ok(status) => (StatusCode::OK, text(&status, counts)),
                Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
            };
            let answer = Response::builder().status(status).header("content-type", "text/plain; version=0.0.4");
            answer.body(text)
        });
        // A reader that has gone away is no concern of the relay.
        let _ = timeout(READER, http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), answer))
            .await;
    }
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
