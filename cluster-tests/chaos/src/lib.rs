//! Chaos drills: a cluster of `rail serve` processes under load, with one fault, followed by a check of all results.
//! Each node has its own network namespace and its own disk. The parts:
//!
//! - [`args`]: the command line; [`tools`]: the programs that drills need, and their packages;
//! - [`outside`]: the process that the user starts. It runs each drill in a process with its own namespaces, waits for
//!   it, and cleans up; [`leftovers`]: the files of a run, and those of runs that were killed;
//! - [`inside`]: the process that runs one drill. It is pid 1 of its namespace, so no process outlives it;
//! - [`switch`]: the network between the nodes; [`cut`]: firewall rules with counters; [`proxy`]: slow links;
//!   [`volume`]: the disk of a node; [`cgroup`]: limits for a node; [`names`]: host names whose addresses change;
//! - [`world`]: the cluster with its network and disks;
//! - [`scene`]: what a drill works with: the cluster, the load, random choices; [`nemesis`]: the record of its faults;
//! - [`load`]: the load, [`traffic`] on queues or sagas;
//! - [`drills`]: one drill in each file; [`judgement`]: compares the disks with the history of the clients;
//!   [`verdict`]: the result of a drill;
//! - [`worker`], [`saga_worker`]: workers in their own processes, which drills can stop and kill;
//! - [`damage`]: damages the files of a node; [`dice`]: random choices from a seed;
//! - [`program`]: runs a program and returns its output; [`release`]: the programs of a release, for upgrades.
//!
//! A drill has five phases: warm (load without a fault), fault, heal, drain (every message is finished), check. It
//! passes if everything holds that must hold, and fails if not. It is **invalid** if its fault had no effect, because
//! then it has tested nothing.

pub mod args;
pub mod cgroup;
pub mod cut;
pub mod damage;
pub mod dice;
pub mod drills;
pub mod inside;
pub mod judgement;
pub mod leftovers;
pub mod load;
pub mod names;
pub mod nemesis;
pub mod outside;
pub mod program;
pub mod proxy;
pub mod release;
pub mod saga_worker;
pub mod scene;
pub mod switch;
pub mod tools;
pub mod traffic;
pub mod verdict;
pub mod volume;
pub mod worker;
pub mod world;

use std::process::ExitCode;

use args::{Args, USAGE};

/// Runs the program with these arguments, without the program's name.
pub fn main(words: Vec<String>) -> ExitCode {
    if words.first().is_some_and(|word| word == worker::WORD) {
        return worker::main(&words[1..]);
    }
    if words.first().is_some_and(|word| word == saga_worker::WORD) {
        return saga_worker::main(&words[1..]);
    }
    let args = match Args::parse(words.into_iter()) {
        Ok(args) => args,
        Err(problem) => {
            eprint!("chaos: {problem}\n\n{USAGE}");
            return ExitCode::from(verdict::EXIT_USAGE);
        }
    };
    if args.help {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    if args.list {
        print!("{}", drills::list());
        return ExitCode::SUCCESS;
    }
    match &args.inside {
        Some(dir) => inside::run(&args, dir),
        None => outside::run(&args),
    }
}
