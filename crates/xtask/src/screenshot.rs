//! `cargo xtask screenshot`: takes the README's picture of a saga in the console, from a real node.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::dist::node::Node;
use crate::files::{self, Scratch, expect, failed, output};
use crate::setup;
use crate::workspace::{Profile, Workspace};

/// The help text.
pub(crate) const USAGE: &str = "\
Starts a node, runs an order until its courier fails and it is being undone, and writes the console's page of that
saga to docs/images/saga.png. It needs `chromium` on PATH. Look at the picture before you commit it.

  --rail PROGRAM  uses this program instead of building one
";

const PICTURE: &str = "docs/images/saga.png";

/// The largest picture, in bytes. Each version of it stays in the repository's history.
const MAX_BYTES: u64 = 200 * 1024;

/// The width and the height of the browser's window. The picture ends below the timeline.
const WINDOW: &str = "1160,795";

/// How many seconds the browser may take.
const BROWSER_SECONDS: &str = "120";

const DEFINITION: &str = "
saga: order
deadline: 15m
steps:
  - { name: reserve-stock, queue: stock.reserve, undo: stock.release }
  - { name: redeem-coupon, queue: coupon.redeem, undo: coupon.restore, when: has(input.coupon), after: [] }
  - { name: hold-money, queue: payment.hold, undo: payment.void, status: PAID, after: [reserve-stock, redeem-coupon] }
  - { name: assign-courier, queue: courier.assign, pivot: true, status: CONFIRMED }
  - { name: send-receipt, queue: mail.receipt }
cancelled: { status: CANCELLED }
";

const INPUT: &str = r#"{"items": ["espresso", "croissant"], "total": 740}"#;

/// What the workers do, in order: the queue, and the command that settles its message. The last one is still at work.
const WORK: [(&str, &[&str]); 5] = [
    ("stock.reserve", &["ack"]),
    ("payment.hold", &["ack"]),
    ("courier.assign", &["nack", "--permanent", "--code", "NO_COURIER", "--text", "nobody is nearby"]),
    ("payment.void", &["ack"]),
    ("stock.release", &[]),
];

/// What the page must show, so that no picture is taken of an error or of another state.
const SHOWN: [&str; 4] = ["order o-7001", "NO_COURIER", "step undone", "step undoing"];

/// Replaces the picture, and says where it is.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let rail = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => workspace.build_rail(Profile::Dev)?,
        ["--rail", program] => fs::canonicalize(program).map_err(failed("find", Path::new(program)))?,
        ["-h" | "--help"] => {
            print!("{USAGE}");
            return Ok(ExitCode::SUCCESS);
        }
        _ => {
            eprintln!("expected `--rail PROGRAM` or no argument, but got `{}`", args.join(" "));
            return Ok(ExitCode::from(crate::EXIT_USAGE));
        }
    };
    let scratch = Scratch::new("screenshot")?;
    let folder = scratch.0.join("node");
    files::write(&folder.join("order.yaml"), DEFINITION)?;
    let command = || {
        let mut command = Command::new(&rail);
        command.env_clear().current_dir(&folder);
        command
    };
    let node = Node::start(command().args(["dev", "--http-ready-file", "http"]), &folder)?;
    run_order(|args| output(command().args(args).args(["--address", &node.address, "--timeout", "30s"])))?;
    let console = files::read(&folder.join("http"))?;
    let taken = capture(&format!("http://{}/saga?definition=order&id=o-7001", console.trim()), &scratch.0)?;
    let bytes = fs::metadata(&taken).map_err(failed("find", &taken))?.len();
    if bytes > MAX_BYTES {
        return Err(format!("expected a picture of at most {MAX_BYTES} bytes, but it has {bytes}"));
    }
    files::copy(&taken, &workspace.root().join(PICTURE))?;
    println!("{PICTURE}: {bytes} bytes");
    Ok(ExitCode::SUCCESS)
}

/// Starts the order, and does its [`WORK`]. `rail` runs a command against the node, and returns its output.
fn run_order(rail: impl Fn(&[&str]) -> Result<String, String>) -> Result<(), String> {
    rail(&["saga", "apply", "order.yaml"])?;
    rail(&["saga", "start", "order", "o-7001", INPUT, "--content-type", "application/json"])?;
    for (queue, settlement) in WORK {
        let worker = format!("{}-1", queue.split('.').next().unwrap_or(queue));
        let received = rail(&["msg", "receive", queue, "--worker", &worker, "--lease", "5m", "-o", "jsonl"])?;
        let delivery: serde_json::Value = serde_json::from_str(&received).unwrap_or_default();
        let token = delivery["lease_token"].as_str();
        let token = token.ok_or_else(|| format!("expected a message in {queue}, but got `{received}`"))?;
        if !settlement.is_empty() {
            rail(&[&["msg"], settlement, &[token]].concat())?;
        }
    }
    Ok(())
}

/// Writes a picture of the page at `url` into `folder`, and returns its path.
fn capture(url: &str, folder: &Path) -> Result<PathBuf, String> {
    let mut browser = Command::new("timeout");
    browser.args(["--kill-after=5", BROWSER_SECONDS, "chromium", "--headless", "--disable-gpu", "--disable-quic"]);
    browser.args(["--no-first-run", "--disable-sync", "--disable-background-networking", "--disable-component-update"]);
    browser.args(["--hide-scrollbars", "--force-prefers-reduced-motion", "--disable-lcd-text"]);
    browser.args(["--user-data-dir=profile", "--screenshot=page.png", "--dump-dom"]);
    // Chromium refuses to run as root with its sandbox.
    browser.args(setup::is_root().then_some("--no-sandbox")).arg(format!("--window-size={WINDOW}")).arg(url);
    let page = output(browser.current_dir(folder))?;
    SHOWN.iter().try_for_each(|part| expect("the saga's page", &page, part))?;
    Ok(folder.join("page.png"))
}
