//! A console before a node of its own.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use futures::future::BoxFuture;
use ticketrail_client::Client;
use ticketrail_client::testing::Server;
use ticketrail_client::transport::Endpoint;
use ticketrail_console::{Accounts, Hosting, Locker, Lockers, Login, Refusal};
use ticketrail_oidc::Issuer;
use tower::ServiceExt as _;

const RAIL: &str = env!("CARGO_BIN_EXE_rail");

/// What our own pages say of themselves.
pub(crate) const ORIGIN: &str = "http://localhost:8080";

/// A node, and the console before it.
pub(crate) struct Site {
    /// A client of the node.
    pub(crate) client: Client,
    router: Router,
    server: Server,
}

/// The console of the node at this address.
pub(crate) fn router(address: &str) -> Router {
    router_with(address, Hosting::default())
}

fn router_with(address: &str, hosting: Hosting) -> Router {
    let node = Endpoint::from_shared(format!("http://{address}")).expect("an address").connect_lazy();
    ticketrail_console::router(node, hosting, Login::None).expect("a client")
}

/// The status and the text of a page.
pub(crate) async fn get(router: Router, url: &str) -> (StatusCode, String) {
    ask(router, Request::get(url).header("host", "localhost:8080").body(Body::empty()).expect("a request")).await
}

async fn ask(router: Router, request: Request<Body>) -> (StatusCode, String) {
    let response = router.oneshot(request).await.expect("an answer");
    let status = response.status();
    let bytes = to_bytes(response.into_body(), 4 << 20).await.expect("a body");
    (status, String::from_utf8(bytes.to_vec()).expect("a text"))
}

impl Site {
    /// Starts a node with a console.
    pub(crate) async fn open() -> Self {
        let server = Server::start_program(RAIL).await.expect("a server");
        Self { client: server.client().expect("a client"), router: router(server.address()), server }
    }

    /// The status and the text of a page.
    pub(crate) async fn get(&self, url: &str) -> (StatusCode, String) {
        get(self.router.clone(), url).await
    }

    /// A page for a person who may operate only the things of this name.
    pub(crate) async fn get_as_operator_of(&self, name: &str, url: &str) -> String {
        let node = Endpoint::from_shared(format!("http://{}", self.server.address())).expect("an address");
        let login = Login::Token(Arc::new(OneName), Arc::new(OneName));
        let router = ticketrail_console::router(node.connect_lazy(), Hosting::default(), login).expect("a client");
        let request =
            Request::get(url).header("host", "localhost:8080").header("authorization", format!("Bearer {name}"));
        ask(router, request.body(Body::empty()).expect("a request")).await.1
    }

    /// Sends a form, as a browser on a page of this origin does.
    pub(crate) async fn post(&self, url: &str, form: &str, origin: &str) -> (StatusCode, String) {
        let request = Request::post(url)
            .header("host", "localhost:8080")
            .header("origin", origin)
            .header("content-type", "application/x-www-form-urlencoded");
        ask(self.router.clone(), request.body(Body::from(form.to_owned())).expect("a request")).await
    }

    /// What `rail` says to a command, as a shell runs it.
    pub(crate) fn rail(&self, command: &str) -> String {
        let script = format!("rail() {{ \"$0\" \"$@\"; }}\n{command}");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).arg(RAIL).env("TICKETRAIL_ADDR", self.server.address()).stdin(Stdio::null());
        let output = shell.output().expect("a shell");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Another console of the same node, with this address.
    pub(crate) fn router_at(&self, url: &str) -> Router {
        let mut hosting = Hosting::default();
        hosting.url = Some(url.parse().expect("a URL"));
        router_with(self.server.address(), hosting)
    }

    /// Serves the console in a runtime of its own. Dropping that cuts all connections.
    pub(crate) fn serve_apart(&self, listener: &std::net::TcpListener) -> tokio::runtime::Runtime {
        let (listener, router) = (listener.try_clone().expect("a socket"), self.router.clone());
        listener.set_nonblocking(true).expect("a socket");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.spawn(async move { axum::serve(tokio::net::TcpListener::from_std(listener)?, router).await });
        runtime
    }

    /// Serves the console on a free port, and returns its address.
    pub(crate) async fn serve(&self) -> std::net::SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let router = self.router.clone();
        // It ends with the runtime of the test.
        tokio::spawn(async move { axum::serve(listener, router).await });
        address
    }
}

/// Logins without sessions, in which a token is the name that it may operate.
struct OneName;

impl Accounts for OneName {
    fn name<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<String, Refusal>> {
        Box::pin(async move { Ok(token.to_owned()) })
    }

    fn has_only_expired(&self, _: &str) -> bool {
        false
    }

    fn issuers(&self) -> BTreeMap<String, Issuer> {
        BTreeMap::new()
    }

    fn sampler_token(&self) -> &str {
        "sampler"
    }

    fn may_operate(&self, token: &str, namespace: &str, name: &str) -> bool {
        (namespace, name) == ("default", token)
    }
}

impl Lockers for OneName {
    fn cluster_id(&self) -> Result<[u8; 16], String> {
        Ok([0; 16])
    }

    fn delay_stop(&self) -> Result<Box<dyn Send>, String> {
        Ok(Box::new(()))
    }

    fn get(&self, _: [u8; 32], _: bool) -> BoxFuture<'_, Result<Option<Locker>, String>> {
        Box::pin(async { Ok(None) })
    }

    fn put(&self, _: [u8; 32], _: u64, _: Vec<u8>, _: Duration) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async { Ok(false) })
    }
}
