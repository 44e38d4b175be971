"""A worker holds leases for exactly the work that it runs."""

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from support import shown, stats, until
from ticketrail_client import Client, DependencyUnavailableError, MemoryInbox, Task, Worked, _pb, _run
from ticketrail_client._budget import Budget
from ticketrail_client._leases import Leases
from ticketrail_client._task import Job
from ticketrail_client.postgres import PostgresInbox
from ticketrail_client.testing import Server


@pytest.fixture
def gate() -> Iterator[threading.Event]:
    gate = threading.Event()
    yield gate
    gate.set()


@pytest.fixture
def limited(server: Server, client: Client, name: str) -> str:
    """The id of a message in a queue with a limit."""
    server.apply(f"queues: {{ {name}: {{ max_leased: 1 }} }}")
    return client.queue(name).send(1, max_attempts=1).id


def test_a_rate_limit_counts_no_lease() -> None:
    deliveries = [_pb.Delivery(), *(_pb.Delivery(limited=True, lease_counted=counted) for counted in (True, False))]
    assert [Job(each).is_counted for each in deliveries] == [False, True, False]


@pytest.mark.parametrize("kind", ["def", "async def", "coroutine", "future", "to_thread", "gather", "wait_for"])
def test_a_counted_lease_outlasts_the_timeout(
    server: Server, name: str, limited: str, gate: threading.Event, caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    executor = concurrent.futures.ThreadPoolExecutor(1)

    async def stubborn(body: object) -> None:
        while not gate.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.to_thread(gate.wait, 60)

    async def in_executor(body: object) -> None:
        if kind == "gather":
            await asyncio.gather(asyncio.get_running_loop().run_in_executor(executor, gate.wait, 60))
        else:
            call = asyncio.to_thread(gate.wait, 60)
            await (asyncio.wait_for(call, 60) if kind == "wait_for" else call)

    handlers = {
        "def": lambda _: gate.wait(60),
        "async def": stubborn,
        "coroutine": lambda body: stubborn(body),
        "future": lambda _: executor.submit(gate.wait, 60),
    }

    async def main() -> None:
        async with server.async_client().queue(name).worker(handlers.get(kind, in_executor), timeout=1):
            try:
                await asyncio.to_thread(until, lambda: "keeps its lease" in caplog.text)
                assert [stats(server, name)[count] for count in ("leased", "failed")] == [1, 0]
            finally:
                gate.set()

    with executor:
        asyncio.run(main())
    assert "TIMEOUT" in str(shown(server, limited)) and caplog.text.count("keeps its lease") == 1


def test_a_timeout_waits_for_no_background_task(server: Server, name: str, limited: str, gate: threading.Event) -> None:
    background, told = [], threading.Event()

    async def handle(body: object) -> None:
        background.append(asyncio.create_task(asyncio.to_thread(gate.wait, 60)))
        try:
            await asyncio.to_thread(told.wait, 60)
        finally:
            told.set()

    async def main() -> None:
        async with server.async_client().queue(name).worker(handle, timeout=1):
            await asyncio.to_thread(until, lambda: stats(server, name)["failed"])
            gate.set()

    asyncio.run(main())


@pytest.mark.parametrize("closes", [False, True])
def test_a_counted_lease_outlasts_its_worker(
    server: Server, client: Client, name: str, limited: str, gate: threading.Event, closes: bool
) -> None:
    tasks = []

    def handle(body: object, task: Task) -> None:
        tasks.append(task)
        worker.stop()
        gate.wait(60)

    worker = client.queue(name).worker(handle, drain=0, lease=60)
    assert worker.run() == Worked(lost=1)
    if closes:
        client.close()
    else:
        # It travels in an extension.
        tasks[0].report_progress("still here")
        until(lambda: "still here" in str(shown(server, limited)))
        gate.set()
    until(lambda: stats(server, name)["ready"])
    assert stats(server, name)["failed"] == 0


def test_one_hung_handler_under_a_limit_stalls_its_worker(
    server: Server, client: Client, name: str, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_run, "_HUNG_AFTER_MIN", 0)
    monkeypatch.setattr(_run, "_HUNG_AFTER_TIMEOUTS", 0)
    server.apply(f"queues: {{ {name}: {{ max_leased: 2 }} }}")
    client.queue(name).send(60, max_attempts=1)
    with client.queue(name).worker(lambda seconds: gate.wait(seconds), timeout=1) as worker:
        until(lambda: worker.state == "stalled")
        client.queue(name).send(0)
        until(lambda: stats(server, name)["acked"])
        gate.set()
        until(lambda: worker.state == "working")


def test_a_worker_in_the_background_comes_back_after_a_hang(
    server: Server, client: Client, name: str, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_run, "_HUNG_AFTER_MIN", 0)
    monkeypatch.setattr(_run, "_HUNG_AFTER_TIMEOUTS", 0)
    client.queue(name).send_many([1, 2])
    with client.queue(name).worker(lambda _: gate.wait(60), concurrency=1, timeout=0.5) as worker:
        until(lambda: worker.state == "stopped")
        gate.set()
        until(lambda: stats(server, name)["acked"] and worker.state == "working")
    gate.clear()
    client.queue(name).send(3)
    worker = client.queue(name).worker(lambda _: gate.wait(60), concurrency=1, timeout=0.5)
    with pytest.raises(RuntimeError, match="all of them hang"), worker:
        until(lambda: worker.state == "stopped")


def test_no_message_is_leased_without_a_connection(
    server: Server, client: Client, name: str, rail_database_url: str, gate: threading.Event
) -> None:
    first, second, begun = client.queue(name), client.queue(f"{name}.second"), []

    def handle(body: object, task: Task, db: Any) -> None:
        begun.append(body)
        gate.wait(60)

    for queue in (first, second):
        queue.send_many(range(5))
    with contextlib.closing(PostgresInbox(rail_database_url, connections=2)) as inbox, first.worker(handle, inbox=inbox):
        until(lambda: len(begun) == 2)
        with second.worker(handle, inbox=inbox):
            assert (first.counts().leased, second.counts().leased) == (2, 0)
            gate.set()
            until(lambda: len(begun) == 10)


def test_a_message_that_finds_no_connection_is_given_back(
    client: Client, name: str, rail_database_url: str, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_run, "_BEGIN_TIMEOUT", 0)
    # As if the polls of two workers had each counted on the only connection.
    monkeypatch.setattr(Budget, "room", lambda budget: 0 if budget._holders else 2)
    queue = client.queue(name)
    queue.send_many([1, 2])
    inbox = PostgresInbox(rail_database_url, connections=1)
    with contextlib.closing(inbox), queue.worker(lambda *_: gate.wait(60), inbox=inbox):
        until(lambda: queue.counts().leased == 1)
        gate.set()


@pytest.mark.parametrize(("holds_key", "handled"), [(False, 1), (True, 20)])
def test_a_slot_rests_unless_only_a_key_is_down(
    client: Client, name: str, monkeypatch: pytest.MonkeyPatch, holds_key: bool, handled: int
) -> None:
    hold = Leases.hold

    def hold_with_key(self: Leases, job: Job, since: float) -> None:
        job.delivery.holds_key = holds_key
        hold(self, job, since)

    monkeypatch.setattr(Leases, "hold", hold_with_key)
    monkeypatch.setattr(_run.Run, "_rest", lambda run, *_: run.stop())
    client.queue(name).send_many(range(30))
    assert client.queue(name).worker(lambda _: DependencyUnavailableError(), concurrency=1).run() == Worked(released=handled)


def test_a_begun_saga_goes_on_before_new_ones(server: Server, client: Client, name: str) -> None:
    server.apply(f"saga: {name}\ndeadline: 1h\nsteps: [{{ name: a, queue: {name}.a }}, {{ name: b, queue: {name}.b }}]")
    participant, steps = client.participant(MemoryInbox(), concurrency=1), []
    for step in "ab":
        participant.step(f"{name}.{step}")(lambda _, call: steps.append(call.step))
    for id in range(10):
        client.saga(name).start(str(id), {})
    with participant:
        until(lambda: "b" in steps)
    assert steps.index("b") < 5


@pytest.mark.parametrize("reuse_threads", [False, True])
def test_each_slot_has_a_thread(client: Client, name: str, reuse_threads: bool) -> None:
    local, together, seen = threading.local(), threading.Barrier(4), []

    def handle(body: object) -> None:
        together.wait(30)
        seen.append((threading.current_thread(), hasattr(local, "user")))
        local.user = body

    client.queue(name).send_many(range(40))
    with client.queue(name).worker(handle, concurrency=4, reuse_threads=reuse_threads):
        until(lambda: len(seen) == 40)
    assert any(inherited for _, inherited in seen) == reuse_threads == (len(dict(seen)) < 40)
    until(lambda: not any(thread.is_alive() for thread, _ in seen))
