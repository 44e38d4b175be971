"""The conformance driver: see cluster-tests/conformance/DRIVER.md.

It uses `Client` with `def` handlers or, given the argument `asyncio`, `AsyncClient` with `async def` handlers.
"""

import asyncio
import contextlib
import contextvars
import inspect
import json
import math
import os
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from opentelemetry import context, propagate, trace
from opentelemetry.sdk.trace import TracerProvider

import ticketrail_client as rail

Json = dict[str, Any]
ASYNC = sys.argv[1:] == ["asyncio"]
INSERT = "INSERT INTO effects (key) VALUES (%s)"
KINDS: dict[type, str] = {rail.RefusedError: "refused", rail.UnavailableError: "unavailable", rail.UnknownOutcomeError: "unknown"}
printing = threading.Lock()
ended = threading.Event()
in_context: contextvars.ContextVar[str | None] = contextvars.ContextVar("key", default=None)
in_thread = threading.local()


@dataclass
class Body:
    key: str
    attempts: list[Json] = field(default_factory=list)
    undo_attempts: list[Json] = field(default_factory=list)


def say(**line: object) -> None:
    with printing:
        print(json.dumps(line), flush=True)


def ask_for_token(file: Path) -> str:
    say(event="token_asked")
    while (token := file.read_text().strip()) == "hang":
        time.sleep(0.01)
    if not token:
        raise ConnectionError("the provider is down")
    return token


def caching_provider(file: Path) -> Callable[[rail.TokenRequest], str]:
    cached: str | None = None

    def provide(request: rail.TokenRequest) -> str:
        nonlocal cached
        if cached is None or request.refused == cached:
            cached = ask_for_token(file)
        return cached

    return provide


def describe(error: Exception) -> Json:
    return {"kind": KINDS.get(type(error), "other"), "reason": getattr(error, "reason", ""), "text": str(error)}


def pick(given: Json, *names: str) -> Json:
    """The keywords that are given. `NAME_ms` becomes `NAME`, in seconds."""
    found = {name: given[name] for name in names if given.get(name) is not None}
    return {name.removesuffix("_ms"): value / 1_000 if name.endswith("_ms") else value for name, value in found.items()}


def message_options(message: Json) -> Json:
    return pick(message, "delay_ms", "group", "dedup_id", "priority", "headers", "max_attempts")


def event_options(event: Json) -> Json:
    return pick(event, "type", "id", "aggregate_id")


def start_options(start: Json) -> Json:
    deadline = datetime.fromtimestamp(start["deadline_ms"] / 1_000, UTC) if "deadline_ms" in start else None
    return {**pick(start, "headers", "priority"), "deadline": deadline}


def conninfo_of(command: Json) -> str:
    return "host='{host}' port={port} user='{user}' dbname='{database}'".format(**command["postgres"])


def body_of(given: Json) -> object:
    return "x" * given["pad"] if "pad" in given else given["body"]


def commit_of(parts: Json) -> rail.Commit:
    commit = rail.Commit()
    for part in parts.get("enqueue", []):
        commit.enqueue(part["queue"], body_of(part["message"]), **message_options(part["message"]))
    for part in parts.get("publish", []):
        commit.publish(part["topic"], body_of(part["event"]), **event_options(part["event"]))
    for part in parts.get("start", []):
        commit.start(part["definition"], part["id"], part["input"])
    return commit


class Printing(rail.Hook):
    def send(self, outgoing: rail.Outgoing) -> Iterator[None]:
        outgoing.headers["hooked"] = f"{outgoing.operation} {outgoing.destination} {outgoing.via}"
        with telling(event="sent", operation=outgoing.operation, count=outgoing.count):
            yield

    def handle(self, task: rail.Task) -> Iterator[None]:
        with telling(event="handled", id=task.id):
            yield


@contextlib.contextmanager
def telling(**line: object) -> Iterator[None]:
    failed = True
    try:
        yield
        failed = False
    finally:
        say(**line, failed=failed)


class Attempt:
    """What the `def` and the `async def` handlers share."""

    def __init__(self, body: Body, given: rail.Task | rail.Call) -> None:
        self.task = given.task if isinstance(given, rail.Call) else given
        self.names: Json = {"key": body.key}
        self.was_told = False
        more = {}
        if isinstance(given, rail.Call):
            self.names["undo"] = given.undo
            more = {name: getattr(given, name) for name in ("step", "idempotency_key", "forward_key", "in_doubt", "epoch")}
            more.update(own_output=given.own_output(), earlier=given.output("first"))
        scripts = (body.undo_attempts if self.names.get("undo") else body.attempts) or [{}]
        self.script = scripts[min(self.task.receive_count, len(scripts)) - 1]
        self.waits = self.script.get("waits", "politely")
        span = trace.get_current_span().get_span_context()
        more.update(trace_id=f"{span.trace_id:032x}" if span.is_valid else "", headers=self.task.headers)
        self.effect = given.idempotency_key if isinstance(given, rail.Call) else body.key
        more.update(progress=self.task.earlier_progress())
        more.update(inherited=in_context.get() or getattr(in_thread, "key", None))
        in_context.set(body.key)
        # All `async def` handlers share their loop's thread.
        in_thread.key = None if ASYNC else body.key
        say(event="began", receive_count=self.task.receive_count, **self.names, **more)

    def send_directly(self) -> Any:
        return Driver.client.queue(self.script["direct"]).send(self.names) if "direct" in self.script else None

    def report(self) -> None:
        if "progress" in self.script:
            self.task.report_progress(self.script["progress"])

    def is_shut(self) -> bool:
        return "gate" in self.script and not os.path.exists(self.script["gate"])

    def told(self) -> None:
        if not self.was_told:
            self.was_told = True
            say(event="told", **self.names)

    def block(self) -> None:
        while self.is_shut():
            time.sleep(0.01)
            if self.task.stop_requested and self.waits != "blocking":
                self.told()
                if self.waits == "politely":
                    raise InterruptedError("told to stop")

    async def wait(self) -> None:
        if self.waits == "blocking":
            self.block()
        while self.is_shut():
            try:
                await asyncio.sleep(0.01)
            except asyncio.CancelledError:
                self.told()
                if self.waits == "politely":
                    raise

    def end(self) -> object:
        say(event="ended", **self.names)
        script = self.script
        code, text = script.get("code", ""), script.get("text", "")
        match script.get("then", "return"):
            case "return":
                return rail.Output(script.get("output"), commit_of(script["commit"]) if "commit" in script else None)
            case "retry":
                raise rail.RetryError(code, text, **pick(script, "delay_ms"))
            case "permanent":
                raise rail.PermanentError(code, text)
            case "no_effect":
                raise rail.NoEffectError(code, text)
            case "unavailable":
                raise rail.DependencyUnavailableError(text, **pick(script, "delay_ms"))
            case "future":
                return fail_later(rail.PermanentError(code, text))
            case "lazy":
                return (letter for letter in text)
            case "unencodable":
                return object()
            case "bare_commit":
                return commit_of(script["commit"])
            case "returned_error":
                return rail.PermanentError(code, text)
            case "wrapped":
                raise RuntimeError("charging") from rail.PermanentError(code, text)
            case "grouped":
                raise ExceptionGroup("both", [rail.PermanentError(code, text), RuntimeError("no answer")])
            case "caused":
                raise RuntimeError(text) from (ConnectionRefusedError("refused") if code == "outage" else KeyError("a bug"))
            case "exit":
                sys.exit(3)
            case _:
                raise RuntimeError(text)


async def fail_later(error: Exception) -> None:
    await asyncio.sleep(0.05)
    raise error


def handle(body: Body, given: Any, db: Any = None) -> object:
    attempt = Attempt(body, given)
    if db is not None:
        db.execute(INSERT, [attempt.effect])
        db.execute(attempt.script.get("sql", "SELECT"))
    attempt.send_directly()
    attempt.report()
    attempt.block()
    return attempt.end()


async def handle_async(body: Body, given: Any, db: Any = None) -> object:
    attempt = Attempt(body, given)
    if db is not None:
        await db.execute(INSERT, [attempt.effect])
        await db.execute(attempt.script.get("sql", "SELECT"))
    await result(attempt.send_directly())
    attempt.report()
    await attempt.wait()
    return attempt.end()


def nothing(body: bytes) -> None:
    pass


async def nothing_async(body: bytes) -> None:
    pass


@contextlib.contextmanager
def span_of(command: Json) -> Iterator[None]:
    attached = context.attach(propagate.extract(pick(command, "traceparent")))
    try:
        yield
    finally:
        context.detach(attached)


async def result(returned: Any) -> Any:
    return await returned if inspect.isawaitable(returned) else returned


def sent(outcome: rail.Sent | rail.RefusedError) -> Json:
    return {"id": outcome.id, "duplicate": outcome.duplicate} if isinstance(outcome, rail.Sent) else {"reason": outcome.reason}


def write(through: Any, c: Json) -> Any:
    """Makes a call through a client or an outbox."""
    match c["do"]:
        case "send":
            return through.queue(c["queue"]).send(body_of(c["message"]), **message_options(c["message"]))
        case "publish":
            return through.topic(c["topic"]).publish(body_of(c["event"]), **event_options(c["event"]))
        case "start":
            return through.saga(c["definition"]).start(c["id"], c["input"], **start_options(c))
        case "signal":
            return through.saga(c["definition"]).signal(c["id"], c["step"], c.get("output"))
        case "cancel":
            return through.saga(c["definition"]).cancel(c["id"], c["reason"])
    raise ValueError(f"expected a call that the outbox takes, but got {c['do']}")


def written(outcome: rail.Sent | rail.Published | rail.Started) -> Json:
    if isinstance(outcome, rail.Started):
        return {"already_started": outcome.already_started}
    return sent(outcome) if isinstance(outcome, rail.Sent) else {}


def repeat(call: Json, times: int, all_ready: threading.Barrier) -> Json:
    with span_of(call):
        all_ready.wait()
        for _ in range(times):
            outcome = write(Driver.client, call)
    return written(outcome)


async def repeat_async(call: Json, times: int) -> Json:
    with span_of(call):
        for _ in range(times):
            outcome = await write(Driver.client, call)
    return written(outcome)


class Driver:
    """Each method named like a command carries it out."""

    client: Any
    worker: Any = None

    async def connect(self, c: Json) -> None:
        kind = rail.AsyncClient if ASYNC else rail.Client
        hooks = [Printing()] if c.get("hooks") else []
        options = pick(c, "namespace", "token", "ca_file", "timeout_ms")
        if c.get("token_provider"):
            options["token_provider"] = caching_provider(Path(c["token_provider"]))
        if c.get("token_function"):
            options["token_provider"] = lambda _: ask_for_token(Path(c["token_function"]))
        Driver.client = kind(c["addresses"], hooks=hooks, **options)

    async def send(self, c: Json) -> Json:
        return sent(await result(self.client.queue(c["queue"]).send(c["message"]["body"], **message_options(c["message"]))))

    async def send_many(self, c: Json) -> Json:
        messages = [rail.Message(message["body"], **message_options(message)) for message in c["messages"]]
        for _ in range(c.get("times", 1)):
            results = await result(self.client.queue(c["queue"]).send_many(messages))
        return {"results": [sent(outcome) for outcome in results]}

    async def publish(self, c: Json) -> None:
        await result(self.client.topic(c["topic"]).publish(c["event"]["body"], **event_options(c["event"])))

    async def together(self, c: Json) -> Json:
        calls, times = c["calls"], c.get("times") or 1
        threads, all_ready = ThreadPoolExecutor(len(calls)), threading.Barrier(len(calls))

        def on_thread(call: Json) -> asyncio.Future[Json]:
            # A blocking call cannot be cancelled, so `cancel_ms` only ends the wait for it.
            return asyncio.shield(asyncio.wrap_future(threads.submit(repeat, call, times, all_ready)))

        async def make(index: int, call: Json) -> Json:
            work = repeat_async(call, times) if ASYNC else on_thread(call)
            try:
                return {"ok": await asyncio.wait_for(work, pick(call, "cancel_ms").get("cancel"))}
            except TimeoutError:
                return {"cancelled": True}
            except Exception as error:
                return {"error": describe(error)}
            finally:
                if not c.get("times"):
                    say(event="ended", index=index)

        results = await asyncio.gather(*(make(index, call) for index, call in enumerate(calls)))
        threads.shutdown(wait=False)
        return {"results": results}

    async def commit(self, c: Json) -> None:
        await result(self.client.commit(commit_of(c)))

    async def start(self, c: Json) -> Json:
        started = await result(self.client.saga(c["definition"]).start(c["id"], c["input"], **start_options(c)))
        return {"already_started": started.already_started}

    async def signal(self, c: Json) -> None:
        await result(self.client.saga(c["definition"]).signal(c["id"], c["step"], c.get("output")))

    async def cancel(self, c: Json) -> Json:
        cancelled = await result(self.client.saga(c["definition"]).cancel(c["id"], c["reason"]))
        return {"phase": cancelled.phase, "never_started": cancelled.never_started}

    async def wait(self, c: Json) -> Json:
        saga = await result(self.client.saga(c["definition"]).wait(c["id"], **pick(c, "timeout_ms")))
        if saga is None:
            return {}
        return {"phase": saga.phase, "status": saga.status, "outputs": {step: saga.output(step) for step in saga.outputs}}

    async def wait_many(self, c: Json) -> None:
        def wait() -> None:
            asyncio.run(result(self.client.saga(c["definition"]).wait(c["id"], timeout=60)))

        for _ in range(c["count"]):
            threading.Thread(target=wait, daemon=True).start()

    async def send_lossy(self, c: Json) -> Json:
        accepted = []
        for value in ([math.nan], {"lines": iter([1])}, ["\ud800"], {"data": b"x"}):
            with contextlib.suppress(TypeError, ValueError):
                await result(self.client.queue(c["queue"]).send(value))
                accepted.append(ascii(value))
        return {"sent": accepted}

    async def install(self, c: Json) -> None:
        from ticketrail_client.postgres import install

        install(conninfo_of(c))

    async def outbox(self, c: Json) -> None:
        import psycopg

        kind: Any = psycopg.AsyncConnection if ASYNC else psycopg.Connection
        db = await result(kind.connect(conninfo_of(c), autocommit=True))
        try:
            await result(db.execute("BEGIN"))
            if c["end"] == "closed":
                await result(db.commit())
            if c["end"] == "raw_rollback":
                await result(db.execute("ROLLBACK"))
            for call in c["calls"]:
                with span_of(call):
                    await result(write(self.client.outbox(db), call))
            await result(db.commit() if c["end"] == "commit" else db.rollback())
        finally:
            await result(db.close())

    async def failure(self, c: Json) -> Json:
        failure = (await result(self.client.saga(c["definition"]).get(c["id"]))).failure
        return asdict(failure) if failure else {}

    async def counts(self, c: Json) -> Json:
        return asdict(await result(self.client.queue(c["queue"]).counts()))

    async def result(self, c: Json) -> Json:
        ended = await result(self.client.queue(c["queue"]).result(**pick(c, "id", "dedup_id", "timeout_ms")))
        return {} if ended is None else asdict(ended.failure) if ended.failure else {"output": ended.output()}

    async def cancel_message(self, c: Json) -> Json:
        return {"cancelled": await result(self.client.queue(c["queue"]).cancel(**pick(c, "id", "dedup_id")))}

    async def reschedule(self, c: Json) -> None:
        await result(self.client.queue(c["queue"]).reschedule(**pick(c, "id", "dedup_id", "delay_ms")))

    async def schedule(self, c: Json) -> Json:
        schedule = self.client.schedule(c["name"])
        match c["verb"]:
            case "put":
                await result(schedule.put(c["expression"], c["body"], **pick(c, "time_zone", "queue")))
            case "get":
                info = await result(schedule.get())
                return {"expression": info.expression, "paused": info.paused}
            case "list":
                return {"names": [info.name for info in await result(self.client.schedules())]}
            case verb:
                await result(getattr(schedule, verb)())
        return {}

    async def state(self, c: Json) -> Json:
        return {"state": self.worker.state}

    async def work(self, c: Json) -> None:
        handler: object = nothing_async if ASYNC else nothing
        if not c.get("empty"):
            trace.set_tracer_provider(TracerProvider())
            handler = handle_async if ASYNC else handle
        inbox = None
        if c.get("postgres"):
            from ticketrail_client.postgres import PostgresInbox

            inbox = PostgresInbox(conninfo_of(c))
        self.worker = self.client.queue(c["queue"]).worker(
            handler, inbox=inbox, **pick(c, "concurrency", "lease_ms", "drain_ms", "timeout_ms")
        )

    async def participate(self, c: Json) -> None:
        trace.set_tracer_provider(TracerProvider())
        inbox: rail.Inbox = rail.MemoryInbox()
        if c.get("postgres"):
            from ticketrail_client.postgres import PostgresInbox

            inbox = PostgresInbox(conninfo_of(c))
            inbox.create_table()

        def ask(call: rail.Call) -> bool:
            say(event="asked", forward_key=call.forward_key)
            return bool(c["ask"])

        async def ask_async(call: rail.Call) -> bool:
            return ask(call)

        participant = self.client.participant(inbox, **pick(c, "lease_ms", "timeout_ms"))
        handler, transaction = handle_async if ASYNC else handle, bool(c.get("in_transaction"))
        asker = None if c.get("ask") is None else ask_async if ASYNC else ask
        for queue in c["steps"]:
            participant.step(queue, transaction=transaction)(handler)
        for queue in c["undos"]:
            participant.undo(queue, transaction=transaction, ask=asker)(handler)
        self.worker = participant

    async def send_from_child(self, c: Json) -> None:
        child = os.fork()
        if child == 0:
            status = 1
            try:
                asyncio.run(self.send(c))
                status = 0
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(status)
        _, status = await asyncio.to_thread(os.waitpid, child, 0)
        if status != 0:
            raise RuntimeError(f"expected the child to send, but it ended with {os.waitstatus_to_exitcode(status)}")

    async def carry_out(self, command: Json) -> Json:
        try:
            with span_of(command):
                return {"ok": await getattr(self, command["do"])(command) or {}}
        except Exception as error:
            return {"error": describe(error)}


def read_commands(driver: Driver, has_worker: threading.Event) -> None:
    """On a thread of its own, because only the main thread can have the worker's signal handlers."""
    loop = asyncio.new_event_loop()
    for line in sys.stdin.buffer:
        reply = loop.run_until_complete(driver.carry_out(json.loads(line)))
        if driver.worker is not None and not has_worker.is_set():
            has_worker.set()
            # SIGTERM may follow the reply at once.
            while not listens():
                time.sleep(0.001)
        say(**reply)
    os._exit(0)


def listens() -> bool:
    return ended.is_set() or signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL


def main() -> None:
    driver, has_worker = Driver(), threading.Event()
    reader = threading.Thread(target=read_commands, args=(driver, has_worker))
    reader.start()
    has_worker.wait()

    def report(error: Exception) -> None:
        ended.set()
        say(event="failed", error=describe(error))
        reader.join()

    async def run_async() -> None:
        # Outside the loop it would be too late: asyncio.run waits for a handler that swallows its cancellation.
        try:
            await driver.worker.run(signals=True)
        except Exception as error:
            report(error)

    try:
        asyncio.run(run_async()) if ASYNC else driver.worker.run(signals=True)
    except Exception as error:
        report(error)
    os._exit(0)


if __name__ == "__main__":
    main()
