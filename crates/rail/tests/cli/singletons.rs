//! `rail singleton`: a command on one of many machines, and the SDK's holder.

use std::fs::read_to_string;
use std::future::IntoFuture as _;
use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use ticketrail_client::{Client, Fence, Reason};
use ticketrail_poll::{DEADLINE, poll, until_async};
use tokio::time::timeout;

use crate::server::{Ran, Server};

const MINUTE: Duration = Duration::from_secs(60);

/// Writes its epoch and its process id, and then works for ever.
const WORK: &str = "echo $RAIL_SINGLETON $RAIL_EPOCH $$ >> runs; exec sleep 1000";

/// `rail singleton run nightly` on another machine.
struct Machine {
    rail: Child,
    dir: PathBuf,
}

/// A run of the command: its epoch and its process group.
#[derive(Debug, Clone, Copy)]
struct Run {
    epoch: u64,
    group: Pid,
}

impl Run {
    fn is_over(self) -> bool {
        killpg(self.group, None) == Err(Errno::ESRCH)
    }
}

impl Machine {
    fn start(server: &Server, name: &str, flags: &[&str], command: &str) -> Self {
        let dir = server.dir.path().join(name);
        std::fs::create_dir(&dir).expect("a directory");
        let mut rail = server.command(env!("CARGO_BIN_EXE_rail"));
        rail.args(["singleton", "run", "nightly", "--ttl", "2s", "--holder", name]).args(flags);
        rail.args(["--", "sh", "-c", command]).current_dir(&dir);
        let rail = rail.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
        Self { rail, dir }
    }

    /// The runs that have begun so far.
    fn runs(&self) -> Vec<Run> {
        let text = read_to_string(self.dir.join("runs")).unwrap_or_default();
        let run = |line: &str| {
            let [name, epoch, group] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            assert_eq!(name, "nightly");
            Run { epoch: epoch.parse().expect("an epoch"), group: Pid::from_raw(group.parse().expect("a group")) }
        };
        // The last line may not be written yet.
        text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(run).collect()
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(i32::try_from(self.rail.id()).expect("a pid")), signal).expect("a signal");
    }

    /// What `rail` says while it waits.
    fn says(&mut self) -> String {
        let mut said = [0; 200];
        let length = self.rail.stderr.as_mut().expect("a pipe").read(&mut said).expect("a line");
        String::from_utf8_lossy(&said[..length]).into_owned()
    }

    fn ended(self) -> Ran {
        Ran::new(&["singleton", "run"], self.rail.wait_with_output().expect("ended"))
    }
}

#[test]
fn another_machine_runs_the_command_after_the_death_of_the_first() {
    let server = Server::start(&[]);
    let mut machines: Vec<_> = ["a", "b"].map(|name| Machine::start(&server, name, &[], WORK)).into();
    let at = poll(DEADLINE, || Ok(machines.iter().position(|machine| !machine.runs().is_empty()))).expect("a run");
    let shown = server.rail(&["singleton", "show", "nightly", "-o", "json"]).ends(0).json();
    assert_eq!((shown["held"].as_bool(), shown["holder"].as_str()), (Some(true), Some(["a", "b"][at])));
    let died = machines.remove(at);
    let mut other = machines.remove(0);
    let waits = other.says();
    assert!(waits.contains(&format!("{} has it", ["a", "b"][at])), "{waits}");
    assert!(other.runs().is_empty());
    let first = died.runs()[0];
    // The machine loses its power.
    died.signal(Signal::SIGSTOP);
    killpg(first.group, Signal::SIGKILL).expect("a signal");
    died.signal(Signal::SIGKILL);
    died.ended();

    let second = poll(DEADLINE, || Ok(other.runs().first().copied())).expect("another run");
    assert!(second.epoch > first.epoch);
    other.signal(Signal::SIGTERM);
    // The signal has ended the command, and the exit code says so.
    other.ended().ends(143);
    assert!(second.is_over());
    let shown = server.rail(&["singleton", "show", "nightly", "-o", "json"]).ends(0).json();
    assert_eq!((shown["held"].as_bool(), shown["epoch"].as_u64()), (Some(false), Some(second.epoch)));
}

#[test]
fn a_command_is_killed_when_its_singleton_is_taken_away() {
    let server = Server::start(&[]);
    server.rail(&["singleton", "release", "nightly", "--reason", "it hangs"]).ends(4).says("rail singleton ls");
    // It does not listen to SIGTERM.
    let machine = Machine::start(&server, "a", &[], &format!("trap '' TERM; {WORK}"));
    let run = poll(DEADLINE, || Ok(machine.runs().first().copied())).expect("a run");
    server.rail(&["singleton", "release", "nightly", "--reason", "it hangs"]).ends(0).says("is free");
    machine.ended().ends(5).says("it was lost");
    assert!(run.is_over());
    let log = server.log();
    let audit = log.iter().find(|line| line.contains("release singleton")).expect("an audit line");
    assert!(audit.contains("it hangs"), "{audit}");
}

#[test]
fn a_command_that_outlives_its_lease_changes_nothing() {
    let server = Server::start(&[]);
    let rail = env!("CARGO_BIN_EXE_rail");
    let send = format!("{rail} msg send log early; until [ -e go ]; do sleep 0.05; done; {rail} msg send log late");
    let first = Machine::start(
        &server,
        "a",
        &[],
        &format!("echo $RAIL_SINGLETON $RAIL_EPOCH $$ >> runs; setsid sh -c '{send}; echo $? > code' & wait"),
    );
    poll(DEADLINE, || Ok(first.runs().first().copied())).expect("a run");
    let early = || server.rail(&["queue", "show", "log", "-o", "json"]).stdout.contains("\"enqueued\": 1");
    poll(DEADLINE, || Ok(early().then_some(()))).expect("a message of the holder");
    // Nothing ends a process that has left the command's group.
    first.signal(Signal::SIGKILL);
    let other = Machine::start(&server, "b", &[], WORK);
    poll(DEADLINE, || Ok(other.runs().first().copied())).expect("another run");
    std::fs::write(first.dir.join("go"), "").expect("a file");
    let code = || read_to_string(first.dir.join("code")).ok().filter(|code| code.ends_with('\n'));
    assert_eq!(poll(DEADLINE, || Ok(code())).expect("an exit code"), "5\n");
    assert!(early(), "the late message is on the queue");
    other.signal(Signal::SIGTERM);
    other.ended().ends(143);
}

#[test]
fn a_command_ends_before_its_lease_does_when_no_server_answers() {
    let server = Server::start(&[]);
    let machine = Machine::start(&server, "a", &[], WORK);
    let run = poll(DEADLINE, || Ok(machine.runs().first().copied())).expect("a run");
    server.log();
    machine.ended().ends(5).says("asking the command to exit");
    assert!(run.is_over());
}

#[test]
fn a_command_runs_again_with_forever_and_else_gives_its_exit_code() {
    let server = Server::start(&[]);
    server.rail(&["singleton", "run", "nightly", "--", "sh", "-c", "exit 7"]).ends(7);
    server.rail(&["singleton", "run", "nightly", "--", "./nothing"]).ends(4).says("./nothing");
    let once = "echo $RAIL_SINGLETON $RAIL_EPOCH $$ >> runs; exit 3";
    let machine = Machine::start(&server, "a", &["--forever"], once);
    let runs = poll(DEADLINE, || Ok(Some(machine.runs()).filter(|runs| runs.len() >= 2))).expect("two runs");
    assert!(runs[0].epoch < runs[1].epoch);
    machine.signal(Signal::SIGINT);
    let ran = machine.ended();
    assert!(ran.stderr.contains("exit status: 3"), "{}", ran.stderr);
    let listed = server.rail(&["singleton", "ls"]).ends(0).stdout;
    assert!(listed.starts_with("NAME     HOLDER  EPOCH"), "{listed}");
}

#[tokio::test]
async fn a_holder_renews_its_lease_and_is_told_when_it_is_lost() {
    let server = Server::start(&[]);
    let client = Client::builder().address(&server.address).connect().expect("a client");
    let relay = client.singleton("relay");
    let ttl = Duration::from_secs(1);
    let held = relay.acquire().holder("ann").ttl(ttl).await.expect("the singleton");
    let refused = relay.acquire().wait(Duration::ZERO).await.expect_err("a holder");
    assert_eq!(refused.reason(), Some(&Reason::SingletonHeld));
    held.client().queue("orders").send("a").await.expect("sent");
    let fence = held.fence().note("up to a");
    held.client().commit().fence(fence).enqueue("orders", "b").send().await.expect("sent");
    // Without renewals, its lease would end three times.
    let first = held.lease_ends();
    until_async("three renewals", async || held.lease_ends() > first + 3 * ttl).await;
    assert!(!held.is_lost());

    let epoch = held.epoch();
    relay.release("it hangs").await.expect("released");
    held.lost().await;
    assert!(held.is_lost());
    let late = held.client().queue("orders").send("c").await.expect_err("a lost fence");
    assert_eq!(late.reason(), Some(&Reason::SingletonLost));
    drop(held);
    let next = relay.acquire().await.expect("the singleton");
    assert_eq!((next.epoch(), &next.note()[..]), (epoch + 1, &b"up to a"[..]));
    next.leave_note("up to b").await.expect("a note");
    let fenced = client.fenced(Fence::new("relay", next.epoch()));
    assert_eq!(fenced.queue("orders").receive().max(10).await.expect("messages").deliveries.len(), 2);

    // The next holder does not wait for the end of the lease.
    let mut holders = relay.watch();
    assert!(holders.next().await.expect("a holder").lease_remaining.is_some());
    drop(next);
    let free = holders.next().await.expect("a change");
    assert_eq!((free.epoch, free.lease_remaining, &free.note[..]), (epoch + 1, None, &b"up to b"[..]));
    client.close().await;
}

#[tokio::test]
async fn a_caller_that_gives_up_is_no_holder() {
    let server = Server::start(&[]);
    let client = Client::builder().address(&server.address).connect().expect("a client");
    let relay = client.singleton("relay");
    let ann = relay.acquire().holder("ann").ttl(MINUTE).await.expect("the singleton");
    let mut bob = relay.acquire().holder("bob").ttl(MINUTE).into_future();
    timeout(Duration::from_secs(1), &mut bob).await.expect_err("ann has it");
    ann.release().await.expect("released");
    until_async("bob has it", async || relay.get().await.is_ok_and(|info| info.holder == "bob")).await;
    // Bob gives up before he hears of it.
    drop(bob);
    relay.acquire().holder("carl").wait(DEADLINE).await.expect("the singleton, long before the end of bob's lease");
    client.close().await;
}
