//! The routes of the HTTP port that a real server answers: `GET /readyz`.

use std::path::Path;

use anyhow::ensure;
use serde_json::Value;

use crate::facts::{Breach, Facts};
use crate::program::{Rail, Server};
use crate::{regex, rust_files, settings};

/// The folders whose code has routes.
const SOURCES: [&str; 2] = ["crates/server/src", "crates/console/src"];
/// Its routes exist only with an access file. `cluster-tests/tests/sign_in` uses each of them.
const SIGN_IN: &str = "login/sign_in.rs";

/// Starts a server with all its routes, and makes sure that a missing route can be told from them.
pub(crate) fn server(rail: &Rail) -> anyhow::Result<Server<'_>> {
    let has_console = settings::observe(rail)?.get("console").is_some();
    let server = Server::start(rail, "routes", if has_console { &["--console", "true"] } else { &[] })?;
    for route in ["GET /no-such-page", "POST /ticketrail.v1.QueueService/NoSuchCall", "POST /livez"] {
        ensure!(!answers(&server, route)?, "expected to recognize the answer to an unknown route, such as {route}");
    }
    Ok(server)
}

/// Whether the server knows a route. It may well refuse the request, which is empty.
fn answers(server: &Server<'_>, route: &str) -> anyhow::Result<bool> {
    let (method, path) = route.split_once(' ').unwrap_or_default();
    let (status, body) = server.ask(method, path)?;
    // The console's page for a missing queue is a 404 too, and so is an error with a reason.
    let is_ours = body.contains("<html") || body.contains("\"reason\"");
    Ok(!matches!(status, 404 | 405 | 501) || (status != 405 && is_ours))
}

/// The pages that the source names, and the calls in the server's description of itself.
pub(crate) fn observe(tree: &Path, server: &Server<'_>) -> anyhow::Result<Facts> {
    let (page, mut routes) = (regex(r#"\.route\("(/[^"{]*)""#), Vec::<String>::new());
    for folder in SOURCES.iter().map(|folder| tree.join(folder)).filter(|folder| folder.exists()) {
        for (_, code) in rust_files(&folder)?.into_iter().filter(|(file, _)| !file.ends_with(SIGN_IN)) {
            routes.extend(page.captures_iter(&code).map(|route| format!("GET {}", &route[1])));
        }
    }
    routes.retain(|route| !route.starts_with("GET /assets/"));
    if let (200, description) = server.ask("GET", "/openapi.json")? {
        let description: Value = serde_json::from_str(&description)?;
        routes.extend(description["paths"].as_object().into_iter().flatten().map(|(path, _)| format!("POST {path}")));
    }
    let mut facts = Facts::default();
    for route in routes {
        ensure!(answers(server, &route)?, "expected the server to answer {route}, which it names");
        facts.set(route, "");
    }
    Ok(facts)
}

/// The routes that the server does not know.
pub(crate) fn breaches(old: &Facts, server: &Server<'_>) -> anyhow::Result<Vec<Breach>> {
    let mut breaches = Vec::new();
    for (route, _) in old.iter() {
        if !answers(server, route)? {
            breaches.push(Breach::changed(route, "", None));
        }
    }
    Ok(breaches)
}
