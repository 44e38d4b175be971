//! The manual's recipe for each provider, against a mock. `cargo xtask soak keycloak` puts the real Keycloak in place of its mock.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;
use tempfile::TempDir;
use ticketrail_browser::Browser;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::rail;
use ticketrail_demo::ports;
use ticketrail_poll::{DEADLINE, poll};

use crate::console::{click, shows};
use crate::scene::{Running, is_refused, printed};

const PAGE: &str = include_str!("../../../docs/how-to/identity-providers.md");
const TOKEN_SECONDS: &str = "12";

/// The first block in this language below a provider's heading.
fn block(provider: &str, language: &str) -> anyhow::Result<&'static str> {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(provider));
    let block = section.and_then(|section| section.split(&format!("```{language}\n")).nth(1)?.split("```").next());
    block.with_context(|| format!("expected {language} in the recipe for {provider}"))
}

/// A provider, and a node whose access file is the recipe's, but for its hosts, ports and folders.
struct Recipe {
    cluster: Cluster,
    console: String,
    is_real: bool,
    _provider: Running,
    dir: TempDir,
}

impl Recipe {
    fn start(name: &str) -> anyhow::Result<Self> {
        let (dir, mut cluster) = (tempfile::tempdir()?, Cluster::of(1, &[])?);
        let folder = dir.path().display().to_string();
        let console = format!("http://{}/ticketrail", cluster.node(0)?.http_address());
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sign_in");
        let real = std::env::var("TICKETRAIL_TEST_KEYCLOAK").ok().filter(|_| name == "Keycloak");
        let mut command = Command::new(if real.is_some() { "bash" } else { "node" });
        if let Some(distribution) = &real {
            command.arg(scripts.join("keycloak.sh")).args([distribution, &folder, &ports::free()?.to_string()]);
            command.args([&console, TOKEN_SECONDS, block(name, "sh")?]);
        } else {
            command.arg(scripts.join("mock.mjs")).args([name, &folder, &console, TOKEN_SECONDS]);
        }
        let mut provider = Running(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let origin = BufReader::new(provider.0.stdout.as_mut().context("expected a pipe")?).lines().next();
        let origin = origin.context("expected the provider's origin, but it has failed")??;

        let access = block(name, "toml")?.replace(":8250", &format!(":{}", ports::free()?));
        let (before, url) = access.split_once("\nurl = \"https://").context("expected a url")?;
        let after = url.trim_start_matches(|letter| !matches!(letter, '/' | '"'));
        let file = format!("{folder}/access.toml");
        let access = format!("open_metrics = true\n{before}\nurl = \"{origin}{after}");
        fs::write(&file, access.replace("/etc/ticketrail", &folder))?;
        cluster.set_extra(&["--access-file", &file, "--console", "true", "--console-url", &console]);
        cluster.start_all()?;
        Ok(Self { cluster, console, is_real: real.is_some(), _provider: provider, dir })
    }

    fn rail(&self, line: &str) -> anyhow::Result<Command> {
        let mut command = Command::new(rail()?);
        command.args(line.split(' ')).env("XDG_CONFIG_HOME", self.dir.path()).env_remove("TICKETRAIL_TOKEN");
        command.env("TICKETRAIL_ADDR", &self.cluster.addresses()[0]).env("TICKETRAIL_TIMEOUT", "20s");
        Ok(command)
    }

    fn sign_in_to_console(&self, browser: &mut Browser) {
        browser.open(&format!("{}/queues", self.console));
        click(browser, "Sign in with company");
        if self.is_real {
            shows(browser, "Sign in to your account");
            browser.value("document.getElementById('username').value = 'ann'");
            browser.value("document.getElementById('password').value = 'espresso'");
            browser.value("document.getElementById('kc-login').click()");
        }
    }

    /// Runs `rail login`, and confirms it in a browser that the provider knows already.
    fn log_in(&self, browser: &mut Browser) -> anyhow::Result<Value> {
        let mut login = Running(self.rail("login -o json")?.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?);
        let (mut said, mut line) = (BufReader::new(login.0.stderr.take().context("expected a pipe")?), String::new());
        said.read_line(&mut line)?;
        browser.open(line.strip_prefix("open ").and_then(|rest| rest.split(' ').next()).context(line.clone())?);
        if self.is_real {
            shows(browser, "Grant Access");
            browser.value("document.getElementById('kc-login').click()");
        }
        let status = poll(DEADLINE, || Ok(login.0.try_wait()?))?;
        said.read_to_string(&mut line)?;
        ensure!(status.success(), "{status}: {line}");
        Ok(serde_json::from_reader(login.0.stdout.take().context("expected a pipe")?)?)
    }
}

/// Waits until the ID token of a saved sign-in has expired, and with it all that are older.
fn outlive(browser: &mut Browser, saved: &[u8]) -> anyhow::Result<()> {
    let saved: Value = serde_json::from_slice(saved)?;
    let claims = saved["tokens"]["id_token"].as_str().and_then(|token| token.split('.').nth(1));
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims.context("expected a JWT")?)?)?;
    browser.until(&format!("Math.floor(Date.now() / 1000) > {}", claims["exp"]));
    Ok(())
}

/// Ann signs in to the console and with `rail`, works past her first tokens, and signs out of both.
fn follow(provider: &str, caller: &str) -> anyhow::Result<()> {
    let (recipe, mut browser) = (Recipe::start(provider)?, Browser::start());
    recipe.sign_in_to_console(&mut browser);
    shows(&mut browser, caller);
    let card = recipe.log_in(&mut browser)?;
    ensure!(card["name"] == caller && card["renewable"] == true, "{card}");
    let file = card["file"].as_str().context("expected a file")?;

    outlive(&mut browser, &fs::read(file)?)?;
    printed(recipe.rail("queue ls")?.output()?)?;
    browser.open(&format!("{}/queues", recipe.console));
    shows(&mut browser, caller);

    let (copy, logout) = (fs::read(file)?, recipe.rail("logout")?.output()?);
    let row = PAGE.lines().find(|line| line.starts_with(&format!("| [{provider}]"))).context("expected a row")?;
    let (revokes, warns) = (row.contains("| yes"), String::from_utf8_lossy(&logout.stderr).contains("not revoked"));
    ensure!(logout.status.success() && !fs::exists(file)? && warns != revokes, "{logout:?}");
    if revokes {
        outlive(&mut browser, &copy)?;
        fs::write(file, copy)?;
        is_refused(printed(recipe.rail("queue ls")?.output()?), "invalid_grant");
    }

    click(&mut browser, "Sign out");
    shows(&mut browser, "Signed out");
    // Google has no page for it.
    if provider != "Google" {
        click(&mut browser, "sign out of the provider");
        shows(&mut browser, "You are logged out");
    }
    Ok(())
}

#[test]
#[ignore = "needs Node.js"]
fn keycloak() -> anyhow::Result<()> {
    follow("Keycloak", "company:ann")
}

#[test]
#[ignore = "needs Node.js"]
fn entra_id() -> anyhow::Result<()> {
    follow("Entra ID", "company:ann@shop.example")
}

#[test]
#[ignore = "needs Node.js"]
fn okta() -> anyhow::Result<()> {
    follow("Okta", "company:ann@shop.example")
}

#[test]
#[ignore = "needs Node.js"]
fn google() -> anyhow::Result<()> {
    follow("Google", "company:ann@shop.example")
}

#[test]
#[ignore = "needs Node.js"]
fn auth0() -> anyhow::Result<()> {
    follow("Auth0", "company:ann@shop.example")
}

#[test]
#[ignore = "needs Node.js"]
fn cognito() -> anyhow::Result<()> {
    follow("Cognito", "company:ann")
}
