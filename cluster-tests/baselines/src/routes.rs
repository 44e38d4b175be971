//! The paths of the HTTP port, from the source: probes, metrics and the console's pages. The calls in JSON follow from the protos.

use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::facts::Facts;
use crate::regex;
use crate::source::rust_files;

/// The folders whose code has routes.
const SOURCES: [&str; 2] = ["crates/server/src", "crates/console/src"];

pub(crate) fn observe(root: &Path) -> anyhow::Result<Facts> {
    let mut facts = Facts::default();
    for folder in SOURCES {
        for (file, code) in rust_files(&root.join(folder))? {
            let paths = declared(&code).with_context(|| format!("read the routes in {}", file.display()))?;
            paths.into_iter().filter(|path| !path.starts_with("/assets/")).for_each(|path| facts.set(path, ""));
        }
    }
    Ok(facts)
}

/// The paths of the routes in `code`. Each is a literal, or a constant of the same file.
fn declared(code: &str) -> anyhow::Result<Vec<&str>> {
    let mut paths = Vec::new();
    for route in regex(r#"\.route\(\s*(?:"(/[^"]*)"|(\w+)),"#).captures_iter(code) {
        let of_constant = || regex(&format!(r#"const {}: &str = "([^"]*)""#, &route[2])).captures(code)?.get(1);
        paths.extend(route.get(1).or_else(of_constant).map(|path| path.as_str()));
    }
    let all = code.matches(".route(").count();
    ensure!(paths.len() == all, "there are {all} routes, but only these paths were found: {paths:?}");
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_route_is_skipped() {
        let code = r#"const IN: &str = "/in"; Router::new().route(IN, get(start)).route("/out", post(end))"#;
        assert_eq!(declared(code).expect("the routes"), ["/in", "/out"]);
        assert!(declared(&code.replace("const IN", "const OTHER")).is_err());
    }
}
