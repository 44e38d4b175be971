"""Programs on loopback: their ports, their logs and their ends."""

import contextlib
import http.client
import json
import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

HOST = "127.0.0.1"
# In seconds. Enough for a JVM to start on a busy machine.
PATIENCE = 180.0
# Variables that would point a program at something that this run has not started.
FOREIGN = ("TICKETRAIL_", "PG", "DATABASE_URL", "OTEL_")


class Failure(Exception):
    """Something was not as expected."""


def environment(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith(FOREIGN)} | dict(variables)


def run(command: Sequence[str | Path], variables: Mapping[str, str] | None = None, seconds: float = PATIENCE) -> str:
    """Runs a command to its end, and returns what it has printed."""
    shown = " ".join(map(str, command))
    try:
        ended = subprocess.run(
            command,
            env=environment(variables or {}),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=seconds,
            cwd="/",
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failure(f"expected `{shown}` to run, but: {error}") from error
    if ended.returncode != 0:
        raise Failure(f"expected `{shown}` to succeed, but it exited with {ended.returncode}: {ended.stderr.strip()}")
    return ended.stdout


def call(port: int, method: str, path: str, body: object = None) -> tuple[int | None, Any]:
    """Makes one HTTP request. Returns the status, or None if no answer came, and the body, decoded if it is JSON."""
    headers = {} if body is None else {"Content-Type": "application/json"}
    try:
        with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=60)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
    except (OSError, http.client.HTTPException) as error:
        return None, str(error)
    try:
        return response.status, json.loads(text)
    except ValueError:
        return response.status, text


class Process:
    """A program in a process group of its own, which can be killed and started again."""

    def __init__(self, log: Path, command: Sequence[str | Path], variables: Mapping[str, str], fatal: signal.Signals) -> None:
        self.name = log.stem
        self._log, self._command, self._variables, self._fatal = log, command, variables, fatal
        self._child: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int | None:
        return self._child.pid if self._child else None

    def start(self) -> None:
        """Call it in the main thread: the program ends with the thread that has started it, even if that is killed."""
        self._note("starts")
        with self._log.open("ab") as log:
            self._child = subprocess.Popen(
                ["setpriv", "--pdeathsig", self._fatal.name, *self._command],
                env=environment(self._variables),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                start_new_session=True,
            )

    def kill(self, how: signal.Signals | None = None) -> None:
        if self._child:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, how or self._fatal)
            self._child.wait(PATIENCE)
            self._child = None
            self._note("was ended")

    def check(self) -> None:
        """Fails if it has ended without being killed."""
        if self._child and self._child.poll() is not None:
            last = "\n".join(self._log.read_text(errors="replace").splitlines()[-20:])
            raise Failure(f"expected {self.name} to keep running, but it exited with {self._child.returncode}:\n{last}")

    def _note(self, what: str) -> None:
        with self._log.open("a") as log:
            print(f"--- {time.strftime('%H:%M:%S', time.gmtime())} {self.name} {what}", file=log)


class Stage:
    """The processes of one run, with a folder for their data and logs."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.logs = folder / "logs"
        self.logs.mkdir()
        self.processes: list[Process] = []
        self._ports: set[int] = set()

    def free_port(self) -> int:
        """A port below those of outgoing connections, so that none takes it while its server restarts."""
        while True:
            port = random.SystemRandom().randrange(20_000, 32_000)
            with socket.socket() as probe, contextlib.suppress(OSError):
                probe.bind((HOST, port))
                if port not in self._ports:
                    self._ports.add(port)
                    return port

    def start(
        self,
        name: str,
        command: Sequence[str | Path],
        variables: Mapping[str, str] | None = None,
        user: Sequence[str] = (),
        fatal: signal.Signals = signal.SIGKILL,
    ) -> Process:
        """`user`: options of setpriv. `fatal`: the signal that kills it."""
        process = Process(self.logs / f"{name}.log", [*user, "--", *command], variables or {}, fatal)
        self.processes.append(process)
        process.start()
        return process

    def until(self, what: str, look: Callable[[], T | None], seconds: float = PATIENCE) -> T:
        """Polls until `look` returns something true. A failure of `look` counts as not yet, the end of a process does not."""
        deadline = time.monotonic() + seconds
        while True:
            for process in self.processes:
                process.check()
            last = ""
            try:
                if found := look():
                    return found
            except Failure as failure:
                last = f": {failure}"
            if time.monotonic() > deadline:
                raise Failure(f"expected {what}, but waited {seconds:.0f} s in vain{last}")
            time.sleep(0.25)


@contextlib.contextmanager
def staged() -> Iterator[Stage]:
    """A stage that is cleared at the end, also after Ctrl-C or SIGTERM."""
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    with tempfile.TemporaryDirectory(prefix="ticketrail-shops-") as folder:
        # PostgreSQL's user must get to its own folder in it.
        os.chmod(folder, 0o711)
        stage = Stage(Path(folder))
        try:
            yield stage
        finally:
            for process in reversed(stage.processes):
                process.kill()
