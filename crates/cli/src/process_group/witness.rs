//! The witness: a child that does nothing, and dies of a signal to all processes of `rail`.
//!
//! A service manager such as systemd sends SIGTERM to every process of a service. A command may then clean up and exit with 0, which
//! looks like success. The witness is older than every command, so it gets that signal first.

use std::io;
use std::process::{Command, ExitStatus, Stdio};

use futures::FutureExt as _;
use futures::future::Shared;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::{Mutex, oneshot};

use super::Children;

/// It echoes each line, and ends with its stdin.
const SCRIPT: &str = "while read -r line; do echo; done";

/// The link to the witness.
pub struct Witness {
    pipes: Mutex<(ChildStdin, ChildStdout)>,
    exit: Shared<oneshot::Receiver<ExitStatus>>,
}

impl Witness {
    /// Starts the witness, in a process group of its own like the commands.
    pub fn start(children: &Children) -> io::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let (child, exit) = children.start(&mut command)?;
        let (stdin, stdout) = child.stdin.zip(child.stdout).ok_or(io::ErrorKind::BrokenPipe)?;
        let pipes = Mutex::new((ChildStdin::from_std(stdin)?, ChildStdout::from_std(stdout)?));
        Ok(Self { pipes, exit: exit.shared() })
    }

    /// Whether the signal has been sent by now. The witness may not have exited yet, but it can no longer echo.
    pub async fn was_signalled(&self) -> bool {
        let (stdin, stdout) = &mut *self.pipes.lock().await;
        stdin.write_all(b"\n").await.is_err() || stdout.read_u8().await.is_err()
    }

    /// Waits until the witness has exited.
    pub async fn exited(&self) {
        // An error means that `rail` is ending.
        let _ = self.exit.clone().await;
    }
}
