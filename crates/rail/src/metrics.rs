//! Serves the metrics of a command that keeps running, for Prometheus.

use std::convert::Infallible;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::exit::{Exit, Failure};

/// How long one reader may take.
const READER: Duration = Duration::from_secs(10);
/// The pause after a connection could not be accepted, since there may be too many open files.
const PAUSE: Duration = Duration::from_secs(1);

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
    Response::builder().status(status).header("content-type", "text/plain; version=0.0.4").body(text)
}
