import asyncio
import contextvars
import threading

import pytest

from support import stats, until
from ticketrail_client import Client, Commit, Task, Worked, _run


def test_a_handler_sees_the_event(server, client, name):
    server.apply(f"topics: {{ {name}: {{ subscriptions: {{ {name}: {{}} }} }} }}")
    client.topic(name).publish(
        "hello", type="greeting", id="e-1", aggregate_id="a", version=3, tags={"t": "1"}, headers={"h": "2"}
    )
    tasks = []
    with client.queue(name).worker(lambda _, task: tasks.append(task)):
        (task,) = until(lambda: tasks)
    assert (task.queue, task.type, task.group, task.tags, task.headers) == (name, "greeting", "a", {"t": "1"}, {"h": "2"})
    assert (task.event.topic, task.event.id, task.event.version, task.event.replayed, task.saga) == (name, "e-1", 3, False, None)


def test_a_handler_that_times_out_keeps_its_slot(server, client, name):
    client.queue(name).send_many(["hangs", "next"])
    log = []

    def handle(body: str, task: Task):
        if body == "next":
            log.append("next")
            worker.stop()
        elif task.receive_count == 1:
            told = task.wait_for_stop(30)
            until(lambda: stats(server, name)["failed"])
            log.append((told, task.time_left, stats(server, name)["leased"]))

    worker = client.queue(name).worker(handle, concurrency=1, timeout=0.1)
    assert worker.run().retried >= 1
    assert log[:2] == [(True, 0, 0), "next"]


def test_a_worker_stops_while_the_cluster_is_down(dead_address, monkeypatch):
    monkeypatch.setattr(_run, "_LAST_CALLS", 0.2)
    worker = Client(dead_address).queue("q").worker(lambda _: None)
    threading.Timer(0.1, worker.stop).start()
    assert worker.run() == Worked()


def test_a_worker_is_not_stopped_before_its_start(client, name):
    worker, unused = (client.queue(name).worker(lambda _: None) for _ in range(2))
    assert worker.state == "starting"
    with worker:
        assert worker.state == "working"
    unused.stop()
    assert (worker.state, unused.state) == ("stopped", "stopped")


@pytest.mark.parametrize("size", [2_000_000, 20_000_000])
def test_a_commit_that_is_too_large_is_dead_lettered_at_once(server, client, name, size, caplog):
    sent = client.queue(name).send(1)
    with client.queue(name).worker(lambda _: Commit().enqueue(name, bytes(size))):
        until(lambda: stats(server, name)["failed"])
    assert (stats(server, name)["failed"], stats(server, f"{name}.dlq")["ready"]) == (1, 1)
    (logged,) = [record.getMessage() for record in caplog.records if getattr(record, "message_id", "") == sent.id]
    assert "COMMIT: " in logged and "at most" in logged


def test_handlers_run_where_they_belong(server, name):
    tenant, seen = contextvars.ContextVar("tenant"), {}

    async def on_loop(body):
        seen["async"] = (threading.current_thread() is threading.main_thread(), tenant.get())

    def on_thread(body):
        seen["def"] = (threading.current_thread() is threading.main_thread(), tenant.get())

    async def main():
        tenant.set("shop")
        client = server.async_client()
        for handler in (on_loop, on_thread):
            await client.queue(name).send(1)
            count = len(seen)
            async with client.queue(name).worker(handler):
                await asyncio.to_thread(until, lambda count=count: len(seen) > count)

    asyncio.run(main())
    assert seen == {"async": (True, "shop"), "def": (False, "shop")}


@pytest.mark.parametrize("how", ["cancelled", "loop ends"])
def test_an_interrupted_async_worker_costs_no_attempt(server, name, how):
    async def main():
        began = asyncio.Event()

        async def hang(body):
            began.set()
            await asyncio.sleep(60)

        queue = server.async_client().queue(name)
        await queue.send(1)
        running = asyncio.create_task(queue.worker(hang, drain=0.05).run())
        await began.wait()
        if how == "cancelled":
            running.cancel()
            with pytest.raises(asyncio.CancelledError):
                await running

    asyncio.run(main())
    assert [stats(server, name)[count] for count in ("ready", "leased", "failed")] == [1, 0, 0]


def test_many_and_large_messages_are_each_handled_once(client, name):
    bodies = [str(number).encode() for number in range(1_000)] + [bytes([number]) * 1_000_000 for number in range(3)]
    client.queue(name).send_many(bodies[:1_000])
    client.queue(name).send_many(bodies[1_000:])
    seen = []

    def handle(body: bytes):
        seen.append(body)
        if len(seen) == len(bodies):
            worker.stop()
        return bytes(20_000)

    worker = client.queue(name).worker(handle, concurrency=256)
    assert worker.run() == Worked(acked=len(bodies))
    assert sorted(seen) == sorted(bodies)
