"""Help for your tests: run a handler without a server, or start a real `rail`."""

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from importlib import metadata
from pathlib import Path
from typing import Any, Literal, Self, TypedDict, Unpack, cast

from . import _adapters, _bodies, _io, _pb, _run, _time
from ._aio import AsyncClient
from ._client import Client
from ._core import telemetry
from ._handler import Handler, Route, Verdict, judge
from ._hooks import Hooks
from ._settings import ClientOptions, check_keywords
from ._task import Call, Job, Task

__all__ = ["Change", "Handled", "Server", "TaskOptions", "run_handler", "run_handler_async"]


class TaskOptions(TypedDict, total=False):
    """The keywords of `run_handler`: what the handler's `Task` or `Call` says."""

    codec: _bodies.Codec | None
    """The codec of your client, if it has one."""
    queue: str
    headers: Mapping[str, str]
    receive_count: int
    step: str
    """The name of a saga's step. With it, the handler gets a `Call`, as from a participant."""
    definition: str
    saga_id: str
    outputs: Mapping[str, object]
    """The outputs of earlier steps, by step."""
    undo: bool
    own_output: object
    in_doubt: bool
    db: object
    """The third argument, for a handler in the inbox's transaction."""
    earlier_progress: object
    """The progress that an earlier attempt has reported."""


@dataclass(frozen=True, kw_only=True)
class Change:
    """One change of a handler's commit."""

    kind: Literal["enqueue", "publish", "start", "signal", "signal_failure", "cancel"]
    target: str
    """The queue, the topic, or the saga as `DEFINITION/ID`."""
    body: Any = None
    """The body, input or output: decoded if that is possible, and otherwise bytes."""


@dataclass(frozen=True, kw_only=True)
class Handled:
    """What a worker would tell the server."""

    verdict: Literal["ack", "retry", "permanent", "no_effect", "unavailable"]
    output: Any = None
    """The output of an ack: decoded if that is possible, and otherwise bytes."""
    commit: tuple[Change, ...] = ()
    """The changes that go with an ack, in the order in which the server makes them."""
    code: str = ""
    """The code of a failure."""
    text: str = ""
    """The text of a failure."""
    progress: Any = None
    """The last progress that the handler has reported: decoded if that is possible, and otherwise bytes."""


def run_handler(handler: Callable[..., object], body: object, **options: Unpack[TaskOptions]) -> Handled:
    """Encodes `body` as a send does, and runs a handler as a worker does. An `async def` one runs on a new event loop."""
    route, job = _prepare(handler, body, options)
    with _adapters.counting_test_transaction():
        return _handled((asyncio.run if route.is_async else _io.drive)(judge(route, job)), job)


async def run_handler_async(handler: Callable[..., object], body: object, **options: Unpack[TaskOptions]) -> Handled:
    """As `run_handler`, on the running event loop."""
    route, job = _prepare(handler, body, options)
    with _adapters.counting_test_transaction():
        return _handled(await judge(route, job), job)


def _prepare(function: Callable[..., object], body: object, options: TaskOptions) -> tuple[Route, Job]:
    check_keywords(options, TaskOptions)
    codec = options.get("codec")
    data, content_type = _bodies.encode(body, codec)
    message = _pb.Message(id="1.1.m1.1", queue=options.get("queue", "test"), body=data, content_type=content_type, priority=4)
    message.headers.update(options.get("headers", {}))
    job = Job(_pb.Delivery(message=message, receive_count=options.get("receive_count", 1)))
    job.hooks, job.codec = Hooks(telemetry()), codec
    job.delivery.progress = _bodies.encode_output(options.get("earlier_progress"), codec)
    second: Task | Call = Task(job)
    if "step" in options:
        key = _pb.SagaKey(namespace="default", definition=options.get("definition", "test"), id=options.get("saga_id", "1"))
        outputs = {step: _bodies.encode_output(output, codec) for step, output in options.get("outputs", {}).items()}
        job.delivery.saga.CopyFrom(_pb.SagaDelivery(saga=key, step=options["step"], undo=options.get("undo"), outputs=outputs))
        job.deadline = time.monotonic() + 60
        second = Call(job)
        job.delivery.saga.idempotency_key = second.idempotency_key
        second.in_doubt = options.get("in_doubt", False)
        second._own_output = _bodies.encode_output(options.get("own_output"), codec)
    handler = Handler(function, ("body", "task", "db") if "db" in options else ("body", "task"), codec=codec)
    return Route(lambda job: handler.handle(job, second, options.get("db")), handler.is_async), job


def _parsed(data: bytes, codec: _bodies.Codec | None) -> Any:
    try:
        return _bodies.decode_output(data, Any, codec)
    except Exception:
        # The handler may have given bytes, for which a codec can raise anything.
        return data


def _saga_change(part: _pb.SagaPart, codec: _bodies.Codec | None) -> Change:
    key = getattr(part, str(part.WhichOneof("change"))).saga
    target = f"{key.definition}/{key.id}"
    if part.HasField("start"):
        return Change(kind="start", target=target, body=_parsed(part.start.input, codec))
    if part.HasField("cancel"):
        return Change(kind="cancel", target=target)
    failed = part.complete.HasField("failure")
    return Change(kind="signal_failure" if failed else "signal", target=target, body=_parsed(part.complete.output, codec))


def _handled(verdict: Verdict, job: Job) -> Handled:
    return replace(_settled(verdict, job.codec), progress=_parsed(job.progress, job.codec))


def _settled(verdict: Verdict, codec: _bodies.Codec | None) -> Handled:
    said, commit = verdict[0], verdict[1] or _pb.CommitRequest()
    if said.HasField("retry"):
        return Handled(verdict="retry", code=said.retry.code, text=said.retry.text)
    if said.HasField("reject"):
        return Handled(
            verdict="no_effect" if said.reject.no_effect else "permanent", code=said.reject.code, text=said.reject.text
        )
    if said.HasField("unavailable"):
        return Handled(verdict="unavailable", code=said.unavailable.code, text=said.unavailable.text)
    changes = (
        *(_saga_change(part, codec) for part in commit.saga),
        *(Change(kind="publish", target=part.topic, body=_parsed(part.event.body, codec)) for part in commit.publish),
        *(Change(kind="enqueue", target=part.queue, body=_parsed(part.message.body, codec)) for part in commit.enqueue),
    )
    return Handled(verdict="ack", output=_parsed(said.ack.output, codec), commit=changes)


def _program() -> str:
    if named := os.environ.get("TICKETRAIL_TEST_RAIL_BIN"):
        return named
    # The environment need not be activated, so its scripts may not be on the PATH.
    with contextlib.suppress(metadata.PackageNotFoundError):
        for file in metadata.files("ticketrail-rail") or ():
            if file.name == "rail" and Path(file.locate()).is_file():
                return str(file.locate())
    return "rail"


def _milliseconds(name: str, value: float | timedelta) -> str:
    return f"{round(_time.seconds(name, value) * 1_000)}ms"


class Server:
    """A real node with an empty directory, on a free port. It is ready when the constructor returns.

    The program is `TICKETRAIL_TEST_RAIL_BIN`, or that of the package `ticketrail-rail`, or `rail` on the PATH. The node stops
    with `close`, at the end of a `with`, or when this process ends.

    Given a PostgreSQL `database_url`, it creates the outbox there if that is missing, and runs the relay.

    Attributes:
        address: Its address, `127.0.0.1:PORT`.
    """

    def __init__(self, *, database_url: str | None = None) -> None:
        self._program, self._pid = _program(), os.getpid()
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("TICKETRAIL_")}
        self._folder = Path(tempfile.mkdtemp(prefix="ticketrail-test-"))
        ready = self._folder / "ready"
        command = [self._program, "dev", "--for-tests", "--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none"]
        command += ["--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0"]
        command += ["--data-dir", str(self._folder / "data"), "--ready-file", str(ready)]
        command += [] if database_url is None else ["--database-url", database_url]
        try:
            with (self._folder / "server.log").open("wb") as log:
                self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=self._environment)
        except OSError as error:
            shutil.rmtree(self._folder)
            raise RuntimeError(
                f"expected to run {self._program!r}, but {error.strerror}; "
                "install ticketrail-rail, put `rail` on the PATH, or put its path into TICKETRAIL_TEST_RAIL_BIN"
            ) from None
        try:
            deadline = time.monotonic() + 30
            while ":" not in (address := ready.read_text() if ready.exists() else ""):
                code = self._process.poll()
                if code is not None or time.monotonic() > deadline:
                    why = "it was not ready in time" if code is None else f"it ended with {code}"
                    raise RuntimeError(f"expected a server, but {why}; it logged:\n{self.log()}")
                time.sleep(0.005)
        except BaseException:
            self.close()
            raise
        self.address = address.strip()

    def client(self, **options: Unpack[ClientOptions]) -> Client:
        """A client of this node. It takes no settings from the environment."""
        return Client(self.address, **_isolated(options))

    def async_client(self, **options: Unpack[ClientOptions]) -> AsyncClient:
        """As `client`, for asyncio."""
        return AsyncClient(self.address, **_isolated(options))

    def apply(self, definitions: str | os.PathLike[str]) -> None:
        """Runs `rail apply`. A `Path` is a file of definitions or of one saga, and a `str` is their YAML, JSON or TOML."""
        if isinstance(definitions, str):
            file = self._folder / "definitions"
            file.write_text(definitions, encoding="utf-8")
            definitions = file
        self.rail("apply", "-f", os.fspath(definitions), "--yes")

    def advance(self, by: float | timedelta, *, patience: float | timedelta = 3) -> datetime:
        """Skips time, and returns the node's time. What falls due happens in order, and the node waits for workers in between.

        It waits for up to `patience` for a handler that makes no progress. Start the test's workers first.
        """
        arguments = [_milliseconds("by", by), "--patience", _milliseconds("patience", patience)]
        _run.skipping_time.append(self)
        try:
            printed = self.rail("clock", "advance", *arguments, "-o", "json")
        finally:
            _run.skipping_time.remove(self)
        now: datetime = _bodies.decode_output(json.dumps(json.loads(printed)["now"]).encode(), datetime)
        return now

    async def advance_async(self, by: float | timedelta, *, patience: float | timedelta = 3) -> datetime:
        """As `advance`, which would block the handlers on this event loop."""
        return await asyncio.to_thread(self.advance, by, patience=patience)

    def rail(self, *arguments: str) -> str:
        """Runs a command of `rail` against this node, and returns what it printed. Raises RuntimeError if it fails."""
        environment = {**self._environment, "TICKETRAIL_ADDR": self.address}
        command = [self._program, *arguments]
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8")
        if done.returncode != 0:
            raise RuntimeError(f"expected `rail {' '.join(arguments)}` to succeed, but it said: {done.stderr.strip()}")
        return done.stdout

    def log(self) -> str:
        """The node's log so far."""
        return (self._folder / "server.log").read_text(encoding="utf-8", errors="replace")

    def close(self) -> None:
        """Stops the node, and removes its directory. In a forked child, it does nothing."""
        if os.getpid() == self._pid:
            with self._process:
                self._process.kill()
            shutil.rmtree(self._folder, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _isolated(options: ClientOptions) -> ClientOptions:
    given = {name: value for name, value in options.items() if value is not None}
    off = dict.fromkeys(("token", "token_file", "ca_file", "cert_file", "key_file"), "none")
    return cast("ClientOptions", {"namespace": "default", "follow_hints": True, **off, **given})
