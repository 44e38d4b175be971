//! The program of a company: it answers one request after the other, and writes what it did into its ledger.
//!
//! A request that waits while the program stands still (SIGSTOP) is carried out later, when its worker has long given
//! up. Real companies do that too.
//!
//! The large store takes its time to answer, while requests for the other stores go on.

use std::io::{Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use ticketrail_demo::clock::monotonic_ns;
use ticketrail_demo::ledger::{self, Ledger};
use ticketrail_demo::orders::share;

use super::book::{Book, Entry};
use super::{Answer, Name, Request};
use crate::stores;

/// How long a caller may take for its request. It sends it at once, unless it stands still.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long the large store takes to answer when it is shown an order.
const LARGE_STORE_TAKES: Duration = Duration::from_millis(600);

/// How a company fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args)]
pub(crate) struct Flaws {
    /// Of a thousand requests, how many are told to come back later; 1000: an outage
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub(crate) busy: u64,
    /// Of a thousand requests, how many are carried out and never answered
    #[arg(long, default_value_t = 0, value_name = "N", value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub(crate) mute: u64,
}

/// Answers requests until the process is ended. Its socket and its ledger are in `dir`. The store needs a Tokio runtime.
pub(crate) fn run(name: Name, dir: &Path, flaws: Flaws) -> anyhow::Result<()> {
    let path = name.ledger(dir);
    let mut book = Book::new(name, &ledger::read_all::<Entry>(&path)?);
    let mut ledger = Ledger::open(&path)?;
    let socket = name.socket(dir);
    // An earlier process that was killed has left its socket.
    match std::fs::remove_file(&socket) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    let listener = UnixListener::bind(&socket).with_context(|| format!("listening at {}", socket.display()))?;
    for (number, stream) in listener.incoming().enumerate() {
        // The chance of a request depends on its number too, so that a repeat has a new one.
        let chance = |of: u64, what: &str| share(&number.to_string(), what) < of;
        let faults = (chance(flaws.busy, "busy"), chance(flaws.mute, "mute"));
        if let Err(error) = serve(name, stream?, &mut book, &mut ledger, faults)? {
            eprintln!("a caller is gone: {error}");
        }
    }
    Ok(())
}

/// Answers one request. The inner error is that of the caller.
fn serve(
    name: Name,
    mut stream: UnixStream,
    book: &mut Book,
    ledger: &mut Ledger,
    (busy, mute): (bool, bool),
) -> anyhow::Result<Result<(), std::io::Error>> {
    let mut text = Vec::new();
    let read = stream.set_read_timeout(Some(PATIENCE)).and_then(|()| stream.read_to_end(&mut text));
    if let Err(error) = read {
        return Ok(Err(error));
    }
    let Ok(request) = serde_json::from_slice::<Request>(&text) else {
        return Ok(Err(std::io::Error::other("expected a request in JSON")));
    };
    let is_slow =
        name == Name::Store && matches!(&request, Request::Hold { order, .. } if stores::is_large(&order.order));
    let (key, order, line, (effect, answer)) = match request {
        Request::LookUp { key } => {
            let answer = if book.knows(&key) { Answer::Yes } else { Answer::No };
            return Ok(stream.write_all(&serde_json::to_vec(&answer)?));
        }
        Request::Hold { key, order, line } => {
            let done = book.hold(&key, &order, busy);
            (key, order, line, done)
        }
        Request::Release { key, order, line } => {
            let done = book.release(&key, &order, busy);
            (key, order, line, done)
        }
    };
    let answered = !mute;
    ledger.append(&Entry { at_ns: monotonic_ns(), order: order.order, line, key, effect, answered })?;
    let answer = serde_json::to_vec(&answer)?;
    if answered && is_slow {
        tokio::spawn(async move {
            tokio::time::sleep(LARGE_STORE_TAKES).await;
            if let Err(error) = stream.write_all(&answer) {
                eprintln!("a caller is gone: {error}");
            }
        });
        return Ok(Ok(()));
    }
    Ok(if answered { stream.write_all(&answer) } else { Ok(()) })
}

#[cfg(test)]
mod tests {
    use super::super::book::Effect;
    use super::super::{Company, Trouble};
    use super::*;
    use ticketrail_demo::orders::orders;

    /// Runs a company in a thread that ends with the test's process.
    fn open(name: Name, dir: &Path, flaws: Flaws) -> Company {
        let home = dir.to_owned();
        std::thread::spawn(move || run(name, &home, flaws));
        Company::new(name, dir)
    }

    #[tokio::test]
    async fn a_company_holds_and_releases_and_writes_it_down() {
        let dir = tempfile::tempdir().expect("a directory");
        let order = orders(1).expect("readable").remove(0);
        let gateway = open(Name::Gateway, dir.path(), Flaws::default());
        // The first attempts may come before the socket is there.
        ticketrail_poll::until_async("an answer", async || gateway.hold("k", &order).await.is_ok()).await;
        assert_eq!(gateway.knows("k").await, Ok(true));
        assert_eq!(gateway.release("k", &order).await, Ok(()));
        assert!(matches!(gateway.hold("k", &order).await, Err(Trouble::Refused { code, .. }) if code == "RELEASED"));
        let ledger: Vec<Entry> = ledger::read_all(&Name::Gateway.ledger(dir.path())).expect("read");
        let effects: Vec<Effect> = ledger.iter().map(|entry| entry.effect).collect();
        assert_eq!(effects, [Effect::Held, Effect::Released, Effect::Refused]);
        assert!(ledger.iter().all(|entry| entry.answered && entry.order == order.order));
    }

    #[tokio::test]
    async fn a_company_that_never_answers_has_done_it_all_the_same() {
        let dir = tempfile::tempdir().expect("a directory");
        let order = orders(1).expect("readable").remove(0);
        let mute = open(Name::Gateway, dir.path(), Flaws { mute: 1_000, busy: 0 });
        ticketrail_poll::until_async("a line in the ledger", async || {
            assert!(matches!(mute.hold("k", &order).await, Err(Trouble::Silent(_))));
            !ledger::read_all::<Entry>(&Name::Gateway.ledger(dir.path())).expect("read").is_empty()
        })
        .await;
        let ledger: Vec<Entry> = ledger::read_all(&Name::Gateway.ledger(dir.path())).expect("read");
        assert_eq!(ledger.first().map(|entry| (entry.effect, entry.answered)), Some((Effect::Held, false)));
    }
}
