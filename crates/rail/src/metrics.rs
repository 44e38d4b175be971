//! The metrics of a command, for Prometheus.

use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus_client::encoding::{EncodeGaugeValue, prometheus_text};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::exit::{Exit, Failure};

/// How long one reader may take.
const READER: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted, since there may be too many open files.
const PAUSE: Duration = Duration::from_secs(1);

/// The values of metrics at one time. Each help text gets a full stop appended.
#[derive(Debug, Default)]
pub(crate) struct Page(Registry);

impl Page {
    pub(crate) fn gauge(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeGaugeValue + Debug + Send + Sync + 'static,
    ) {
        self.0.register(name, help, ConstGauge::new(value));
    }

    /// `name` gets `_total` appended.
    pub(crate) fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(name, help, ConstCounter::new(value));
    }

    /// A gauge that is 1 or 0 for each value of the label `kind`.
    pub(crate) fn flags(&mut self, name: &str, help: &str, kinds: &[&'static str], is_set: impl Fn(&str) -> bool) {
        let family = Family::<[(&str, &str); 1], Gauge>::default();
        for kind in kinds {
            family.get_or_create(&[("kind", kind)]).set(is_set(kind).into());
        }
        self.0.register(name, help, family);
    }

    /// The page in Prometheus' text format.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a `String` cannot fail.
        let _ = prometheus_text::encode(&mut text, &self.0);
        text
    }

    /// The lines of the reference that list these metrics.
    #[cfg(test)]
    pub(crate) fn reference(&self) -> String {
        let text = self.text();
        let comments = |prefix| text.lines().filter_map(move |line| line.strip_prefix(prefix)?.split_once(' '));
        let line = |((name, help), (_, kind))| format!("- `{name}`, {kind}: {help}\n");
        comments("# HELP ").zip(comments("# TYPE ")).map(line).collect()
    }
}

/// Listens on the address of `--metrics`.
pub(crate) async fn listen(address: &str) -> Result<TcpListener, Failure> {
    TcpListener::bind(address).await.map_err(|error| {
        let what = format!("expected to serve metrics on {address}, but {error}");
        Failure::new(Exit::Failed, what, "give a free address of this machine: --metrics 0.0.0.0:9187")
    })
}

/// Answers one reader after the other with what `page` gives then: the metrics, or why there are none.
pub(crate) async fn serve<F>(listener: &TcpListener, page: impl Fn() -> F) -> Infallible
where
    F: Future<Output = Result<String, String>>,
{
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let answer = service_fn(|_| respond(page()));
        // A reader that has gone away is no concern of the command.
        let _ = timeout(READER, http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), answer))
            .await;
    }
}

async fn respond(page: impl Future<Output = Result<String, String>>) -> hyper::http::Result<Response<String>> {
    let (status, text) = match page.await {
        Ok(text) => (StatusCode::OK, text),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    };
    Response::builder().status(status).header("content-type", prometheus_text::CONTENT_TYPE).body(text)
}
