"""Runs the worker command for a test."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from support import environment
from ticketrail_client.testing import Server


@contextlib.contextmanager
def running(server: Server, folder: Path, *arguments: str, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs Python in the folder, with its output in the file `log` there."""
    with (folder / "log").open("wb") as log:
        run = {"cwd": folder, "env": environment(server, **variables), "stdout": log, "stderr": log}
        with subprocess.Popen([sys.executable, *arguments], start_new_session=True, **run) as process:
            try:
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                print((folder / "log").read_text())
