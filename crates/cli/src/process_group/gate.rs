//! The gate: holds a command back until the guard has heard of its process group.
//!
//! A group has an id only once its leader runs. So the leader first waits for a line from `rail`, which sends it after the first
//! orders to the guard. If `rail` is killed before that, the pipe ends, and the leader exits without running the command.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use clap::Args;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};

use crate::exit::{Exit, Failure};

/// The hidden command of `rail` that waits at the gate, and then becomes the program.
pub const COMMAND: &str = "process-gate";
/// The line that opens a gate.
pub const OPEN: &[u8] = b"\n";

/// A script for `sh -c` that runs `script` once it has read [`OPEN`] from its stdin. This costs no further program, and the lines
/// of `script` keep their numbers.
pub(crate) fn in_shell(script: &str) -> String {
    format!("read -r RAIL_GATE || exit; unset RAIL_GATE; {script}")
}

/// The gate before any program. Its stdin, its arguments and its environment stay as they are.
pub struct Gate {
    opener: PipeWriter,
    /// Gets the error number if the program cannot be run.
    errors: PipeReader,
    /// The other ends of both pipes.
    _inherited: (PipeReader, PipeWriter),
}

impl Gate {
    /// A command that runs `program` once its gate is opened.
    pub fn before(program: &OsStr, args: &[OsString]) -> io::Result<(Command, Self)> {
        let ((waiter, opener), (errors, reporter)) = (io::pipe()?, io::pipe()?);
        fcntl(&waiter, FcntlArg::F_SETFD(FdFlag::empty()))?;
        fcntl(&reporter, FcntlArg::F_SETFD(FdFlag::empty()))?;
        fcntl(&errors, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let mut command = match std::env::current_exe() {
            Ok(rail) => {
                // An upgrade may have replaced the file while this process waited for its lease.
                let mut command = Command::new(if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { rail });
                let pipes = [waiter.as_raw_fd(), reporter.as_raw_fd()].map(|pipe| pipe.to_string());
                command.arg0("rail").arg(COMMAND).args(pipes).arg("--").arg(program);
                command
            }
            // Then there is no guard to wait for, and `rail` has said so.
            Err(_) => Command::new(program),
        };
        command.args(args);
        Ok((command, Self { opener, errors, _inherited: (waiter, reporter) }))
    }

    /// Lets the command begin.
    pub fn open(&mut self) -> io::Result<()> {
        self.opener.write_all(OPEN)
    }

    /// Why the program could not be run, once its command has ended.
    pub fn error(mut self) -> Option<io::Error> {
        let mut number = [0; 4];
        self.errors.read_exact(&mut number).ok().map(|()| io::Error::from_raw_os_error(i32::from_ne_bytes(number)))
    }
}

/// The command that waits at the gate.
#[derive(Debug, Args)]
pub struct GateArgs {
    waiter: RawFd,
    reporter: RawFd,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Waits at the gate, and becomes the program. Returns only if that is not run.
pub fn run(args: &GateArgs) -> Result<Exit, Failure> {
    // The inherited descriptors would stay open in the program. Those that are opened here do not.
    let mut waiter = File::open(format!("/dev/fd/{}", args.waiter))?;
    let mut reporter = File::options().write(true).open(format!("/dev/fd/{}", args.reporter))?;
    [args.waiter, args.reporter].into_iter().try_for_each(nix::unistd::close).map_err(io::Error::from)?;
    if let (Ok(()), Some((program, rest))) = (waiter.read_exact(&mut [0]), args.command.split_first()) {
        let error = Command::new(program).args(rest).exec();
        reporter.write_all(&error.raw_os_error().unwrap_or(nix::libc::EINVAL).to_ne_bytes())?;
    }
    Ok(Exit::Failed)
}
