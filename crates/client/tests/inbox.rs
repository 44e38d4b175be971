//! The file of an inbox, and a process that is killed again and again while it writes it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use ticketrail_client::saga::inbox::{Record, State};
use ticketrail_client::saga::{FileInbox, Inbox};

/// Names the folder of the inbox. The process that has it is the one to kill.
const VICTIM: &str = "TICKETRAIL_TEST_INBOX_VICTIM";
/// How often it is killed.
const KILLS: u64 = 8;
/// How many calls the inbox knows about at one time.
const CALLS: u64 = 40;

fn key(number: u64) -> String {
    format!("shop|order|pay|do|o-{}", number % CALLS)
}

/// Writes numbers from `first` on, and tells each as soon as it is safe.
async fn write(folder: &Path, first: u64) {
    let inbox = FileInbox::open(folder.join("inbox")).expect("an inbox");
    for number in first..=u64::MAX {
        // Large enough that the file is written anew every now and then.
        let result = vec![b'x'; 16 << 10].into();
        let change = move |_, now| (Record { state: State::Done { result }, epoch: number, changed_at: now }, ());
        inbox.change(&key(number), change).await.expect("changed");
        let mut out = std::io::stdout().lock();
        writeln!(out, "safe {number}").and_then(|()| out.flush()).expect("told");
    }
}

/// The epoch of a record, 0 if there is none.
async fn epoch(inbox: &FileInbox, number: u64) -> u64 {
    let look = |record: Option<Record>, now| {
        let epoch = record.as_ref().map_or(0, |record| record.epoch);
        (record.unwrap_or(Record { state: State::Failed, epoch, changed_at: now }), epoch)
    };
    inbox.change(&key(number), look).await.expect("a record")
}

#[tokio::test]
async fn what_was_safe_survives_kill_9() {
    if let Some(folder) = std::env::var_os(VICTIM) {
        let first = std::env::var("FIRST").expect("a number").parse().expect("a number");
        return write(Path::new(&folder), first).await;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let mut last = 0;
    for kill in 1..=KILLS {
        let mut victim = Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", "what_was_safe_survives_kill_9", "--nocapture"])
            .env(VICTIM, folder.path())
            .env("FIRST", (last + 1).to_string())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a process");
        let out = BufReader::new(victim.stdout.take().expect("its output"));
        let enough = last + 37 * kill;
        for line in out.lines() {
            let line = line.expect("a line");
            if let Some((_, number)) = line.split_once("safe ") {
                last = number.parse().expect("a number");
            }
            if last == enough {
                // What it wrote until the end of its output was safe, too.
                victim.kill().expect("killed");
            }
        }
        victim.wait().expect("ended");
        assert!(last >= enough, "it ended by itself after {last}");
        let inbox = FileInbox::open(folder.path().join("inbox")).expect("an inbox after a kill");
        for number in last.saturating_sub(CALLS - 1).max(1)..=last {
            let epoch = epoch(&inbox, number).await;
            assert!(epoch >= number, "{number} was safe, but the inbox has {epoch}");
        }
    }
}
