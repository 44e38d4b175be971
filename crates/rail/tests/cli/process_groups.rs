//! However a command of `rail singleton run` or `rail work` ends, its whole process group gets SIGTERM, then SIGKILL, and is gone
//! before anything is released.

use std::fs::read_to_string;
use std::os::unix::process::CommandExt as _;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ticketrail_poll::{DEADLINE, poll};

use crate::background::{Background, RAIL, causes, counted, path, written};
use crate::server::Server;

/// A program that notes SIGTERM, and goes on for a minute. It also notes if the one before it is still there.
const PROGRAM: &str = r#"
trap 'echo term >> $1.term' TERM
if [ -s $1.pid ] && kill -0 $(cat $1.pid); then echo both > $1.overlap; fi
echo $$ > $1.pid
for _ in 1 2 3 4 5 6; do sleep 10 & wait; done
"#;

fn server() -> Server {
    let server = Server::start(&[]);
    std::fs::write(path(&server, "program"), PROGRAM).expect("written");
    server
}

/// A shell that starts the program, and dies of any signal at once.
fn wrapper(name: &str) -> String {
    format!("sh program {name} & wait")
}

/// A shell that starts the program, and ends.
fn leaver(name: &str) -> String {
    format!("sh program {name} & until [ -s {name}.pid ]; do sleep 0.02; done")
}

fn program(server: &Server, name: &str) -> Pid {
    Pid::from_raw(written(server, &format!("{name}.pid")).parse().expect("a process id"))
}

/// Also true for a zombie: what the guard ends is left to process 1.
fn is_dead(program: Pid) -> bool {
    read_to_string(format!("/proc/{program}/stat")).map_or(true, |stat| stat.contains(") Z "))
}

#[track_caller]
fn assert_ended(server: &Server, name: &str, program: Pid) {
    assert!(is_dead(program), "{name}: the program goes on");
    assert_eq!(read_to_string(path(server, &format!("{name}.term"))).ok().as_deref(), Some("term\n"), "{name}");
}

/// Starts a `rail` that gets no ignored signal from the tests: `nohup` ignores SIGHUP, and a background job SIGINT and SIGQUIT.
/// Its group is its own, so that a real hangup does not reach it.
fn with_default_signals(server: &Server, args: &[&str]) -> Background {
    Background::start(server, server.command("env").args(["--default-signal", RAIL]).args(args).process_group(0))
}

fn singleton(server: &Server, name: &str, ttl: &str, command: &str) -> Background {
    with_default_signals(server, &["singleton", "run", name, "--ttl", ttl, "--grace", "1s", "--", "sh", "-c", command])
}

#[test]
fn the_next_holder_starts_when_the_group_of_a_stopped_one_is_gone() {
    let server = server();
    let signals = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP];
    let stopped = signals.map(|signal| {
        let name = signal.as_str().to_lowercase();
        // The program ends by no signal that is passed on.
        let holder = singleton(&server, &name, "1m", &format!("(trap '' HUP; exec sh program {name}) & wait"));
        let program = program(&server, &name);
        let next = singleton(&server, &name, "1m", &format!("! kill -0 {program}"));
        // A process that stands still hears of it, too.
        kill(program, Signal::SIGSTOP).expect("a signal");
        holder.signal(signal);
        (signal, name, holder, program, next)
    });
    for (signal, name, mut holder, program, mut next) in stopped {
        next.ends(0);
        holder.ends(128 + signal as i32);
        assert_ended(&server, &name, program);
    }
}

#[test]
fn what_a_command_leaves_behind_is_ended_before_its_result_counts() {
    let server = server();
    let mut holder = singleton(&server, "a", "1m", &format!("{}; exit 7", leaver("a")));
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let worker = Background::rail(&server, &["work", "jobs", "--grace", "1s", "--exec", &leaver("b")]);
    counted(&server, "jobs", "acked", 1);
    assert_ended(&server, "b", program(&server, "b"));
    worker.until_it_says("has left processes behind");
    holder.ends(7);
    assert_ended(&server, "a", program(&server, "a"));
}

#[test]
fn a_zombie_that_nobody_collects_holds_nothing_up() {
    let server = server();
    // The parent leaves the group, and never waits for its child.
    let command = "sh -c 'echo $$ > parent.pid; sleep 0.1 & exec setsid sleep 60' &";
    let mut holder = Background::rail(&server, &["singleton", "run", "a", "--grace", "0s", "--", "sh", "-c", command]);
    let parent = program(&server, "parent");
    holder.ends(0);
    assert!(!is_dead(parent), "a process that has left the group goes on");
    kill(parent, Signal::SIGKILL).expect("a signal");
}

#[test]
fn a_group_ends_when_its_lease_is_lost_or_cannot_be_renewed() {
    let server = server();
    let mut released = singleton(&server, "a", "4s", &wrapper("a"));
    let mut cut_off = singleton(&server, "b", "4s", &wrapper("b"));
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let worker = Background::rail(&server, &["work", "jobs", "--lease", "4s", "--exec", &wrapper("c")]);
    let [a, b, c] = ["a", "b", "c"].map(|name| program(&server, name));
    server.rail(&["singleton", "release", "a", "--reason", "it hangs"]).ends(0);
    released.ends(5);
    assert_ended(&server, "a", a);

    server.signal(Signal::SIGSTOP);
    let ended = poll(DEADLINE, || Ok((is_dead(b) && is_dead(c)).then_some(())));
    drop(worker);
    server.signal(Signal::SIGCONT);
    ended.expect("the end of both programs");
    assert_ended(&server, "b", b);
    assert_ended(&server, "c", c);
    cut_off.ends(5);
}

#[test]
fn the_guard_ends_the_groups_of_a_rail_that_is_killed_or_stands_still() {
    let server = server();
    let mut stopped = singleton(&server, "a", "3s", &wrapper("a"));
    let killed = singleton(&server, "b", "1h", &wrapper("b"));
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let worker = Background::rail(&server, &["work", "jobs", "--grace", "1s", "--exec", &wrapper("c")]);
    let programs = ["a", "b", "c"].map(|name| (name, program(&server, name)));
    stopped.signal(Signal::SIGSTOP);
    killed.signal(Signal::SIGKILL);
    worker.signal(Signal::SIGUSR1);
    for (name, program) in programs {
        poll(DEADLINE, || Ok(is_dead(program).then_some(()))).expect(name);
        assert_ended(&server, name, program);
    }
    stopped.signal(Signal::SIGCONT);
    stopped.ends(5);
}

/// `strace` holds `rail` up for a second whenever it has started a process. Each command kills its `rail` as soon as it can.
#[test]
#[ignore = "needs strace"]
fn the_guard_knows_a_command_before_it_runs() {
    let server = server();
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let slowly = |args: &[&str]| {
        let delay = "inject=/^(clone3?|v?fork)$:delay_exit=1000000";
        let strace = ["-f", "-b", "execve", "-o", "/dev/null", "-e", delay, RAIL];
        Background::start(&server, server.command("strace").args(strace).args(args))
    };
    let killer = |name: &str| format!("{}; kill -9 $PPID; wait", leaver(name));
    let _holder = slowly(&["singleton", "run", "a", "--ttl", "1h", "--grace", "1s", "--", "sh", "-c", &killer("a")]);
    let _worker = slowly(&["work", "jobs", "--lease", "1h", "--grace", "1s", "--exec", &killer("b")]);
    for name in ["a", "b"] {
        let program = program(&server, name);
        poll(DEADLINE, || Ok(is_dead(program).then_some(()))).expect(name);
    }
}

/// A process and its descendants, parents first.
fn family(parent: Pid) -> Vec<Pid> {
    let threads = std::fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let lists: Vec<_> = threads.filter_map(|thread| read_to_string(thread.path().join("children")).ok()).collect();
    let children = lists.iter().flat_map(|list| list.split_whitespace());
    let descendants = children.flat_map(|child| family(Pid::from_raw(child.parse().expect("a process id"))));
    std::iter::once(parent).chain(descendants).collect()
}

/// Under systemd's default `KillMode`, every process of a service gets SIGTERM.
#[test]
fn a_command_that_a_service_manager_has_stopped_is_released_however_it_ends() {
    let server = server();
    for (queue, trap) in [("cleans-up", "'exit 0'"), ("rejects", "'exit 65'"), ("dies", "-")] {
        server.rail(&["msg", "send", queue, "x"]).ends(0);
        let command = format!("trap {trap} TERM; sleep 600 & echo $$ > {queue}.pid; wait");
        let mut worker = with_default_signals(&server, &["work", queue, "--drain", "1h", "--exec", &command]);
        program(&server, queue);
        for process in family(worker.pid()) {
            // It may have ended with its parent.
            let _ = kill(process, Signal::SIGTERM);
        }
        worker.ends(0);
        let stats = counted(&server, queue, "ready", 1);
        assert_eq!((stats["acked"].as_u64(), stats["failed"].as_u64()), (Some(0), Some(0)), "{queue}");
    }
}

#[test]
fn a_command_does_not_run_if_rail_is_gone_before_its_gate_opens() {
    let server = server();
    // Its stdin stands for the gate, and is at its end.
    Background::rail(&server, &["process-gate", "0", "1", "--", "touch", "ran"]).ends(1);
    assert!(!path(&server, "ran").exists());
}

#[test]
fn the_gate_leaves_the_command_its_stdin_and_its_group() {
    let server = server();
    let script = "kill -0 -$$ && cat";
    let ran = server.rail_with(&["singleton", "run", "a", "--", "sh", "-c", script], "\nfirst\n");
    assert_eq!(ran.ends(0).stdout, "\nfirst\n");
    server.rail(&["msg", "send", "jobs", "\nfirst\n"]).ends(0);
    let _worker = Background::rail(&server, &["work", "jobs", "--exec", &format!("{script} > body")]);
    assert_eq!(written(&server, "body"), "\nfirst");
}

#[test]
fn a_command_that_hangs_uses_up_its_attempts_one_after_the_other_under_limits() {
    let server = server();
    let retries = ["--max-attempts", "2", "--backoff-base", "1ms", "--backoff-cap", "1ms"];
    server.rail(&[&["queue", "create", "jobs", "--max-leased", "8"][..], &retries].concat()).ends(0);
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    // To end with 0 when it is told to end is no success.
    let command = format!("trap 'exit 0' TERM; {}", wrapper("a"));
    let flags = ["--concurrency", "2", "--time-limit", "1s", "--grace", "300ms", "--exec", &command];
    let _worker = Background::rail(&server, &[&["work", "jobs"][..], &flags].concat());
    let stats = counted(&server, "jobs", "moved_out", 1);
    assert!(is_dead(program(&server, "a")) && !path(&server, "a.overlap").exists());
    assert_eq!(written(&server, "a.term"), "term\nterm");
    assert_eq!((stats["failed"].as_u64(), stats["held"].as_u64()), (Some(2), Some(0)));
    assert_eq!(causes(&server, "jobs")[0].0, "TIMEOUT");
}

#[test]
fn a_second_signal_ends_the_drain_and_the_message_is_given_back_when_the_group_is_gone() {
    let server = server();
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let mut worker =
        with_default_signals(&server, &["work", "jobs", "--drain", "1h", "--grace", "1s", "--exec", &wrapper("a")]);
    let program = program(&server, "a");
    worker.signal(Signal::SIGHUP);
    let asked = poll(DEADLINE, || {
        worker.signal(Signal::SIGQUIT);
        Ok(path(&server, "a.term").exists().then_some(()))
    });
    asked.expect("the end of the drain");
    let received = server.rail(&["msg", "receive", "jobs", "--wait", "20s", "--timeout", "30s", "-o", "json"]);
    assert_ended(&server, "a", program);
    assert_eq!(received.ends(0).json()[0]["failures"], 0);
    worker.ends(0);
}

#[test]
fn a_worker_under_nohup_goes_on_after_a_hangup() {
    let server = server();
    server.rail(&["msg", "send", "jobs", "x"]).ends(0);
    let mut worker = Background::start(&server, server.command("nohup").args([RAIL, "work", "jobs", "--exec", "true"]));
    counted(&server, "jobs", "acked", 1);
    worker.signal(Signal::SIGHUP);
    server.rail(&["msg", "send", "jobs", "y"]).ends(0);
    counted(&server, "jobs", "acked", 2);
    assert_eq!(worker.has_ended(), None);
}
