"""Tests that skip time, and the calls that need it."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from support import stats, until
from ticketrail_client import Call, Client, DependencyUnavailableError, MemoryInbox, Task
from ticketrail_client.testing import Server


def test_twenty_retries_with_the_default_backoff(rail_server: Server) -> None:
    attempts = []

    def fail(body: object, task: Task) -> None:
        attempts.append(task.receive_count)
        raise ConnectionRefusedError

    orders = rail_server.client().queue("orders")
    orders.send(1)
    with orders.worker(fail):
        until(lambda: attempts)
        rail_server.advance(timedelta(hours=3), patience=30)
    assert (attempts, stats(rail_server, "orders.dlq")["ready"]) == (list(range(1, 21)), 1)


def test_holds_and_the_wait_for_a_call_in_doubt_are_skipped(rail_server: Server) -> None:
    rail_server.apply(
        "saga: order\ndeadline: 15m\nsteps: [{ name: pay, queue: charge, undo: refund }, { name: b, signal: true }]"
    )
    client, undos = rail_server.client(), []
    steps = client.participant(MemoryInbox(), concurrency=1)

    @steps.step("charge")
    def charge(input: object) -> None:
        raise DependencyUnavailableError("503")

    @steps.undo("refund")
    def refund(input: object, call: Call) -> None:
        undos.append(call.in_doubt)

    with steps:
        client.saga("order").start("1", {})
        until(lambda: stats(rail_server, "charge")["held"])
        rail_server.advance(timedelta(hours=1), patience=30)
        assert (undos, client.saga("order").get("1").phase) == ([True], "compensated")


def test_tomorrows_schedule_on_an_event_loop(rail_server: Server) -> None:
    runs: asyncio.Queue[str] = asyncio.Queue()

    async def report(body: str, task: Task) -> None:
        runs.put_nowait(f"{body} {task.headers.get('ticketrail-planned-at')}")

    async def main() -> None:
        client = rail_server.async_client()
        async with client.queue("reports").worker(report):
            await client.queue("reports").send("first")
            await runs.get()
            now = await rail_server.advance_async(0)
            assert await client.schedule("daily").put("30 2 * * *", "sales", queue="reports", start=now + timedelta(minutes=5))
            planned = (await client.schedule("daily").get()).next_runs[0]
            assert await rail_server.advance_async(planned - now + timedelta(minutes=1), patience=30) > planned
        assert (runs.get_nowait(), runs.empty()) == (f"sales {planned:%Y-%m-%d}T02:30:00Z", True)

    asyncio.run(main())


def test_a_sagas_own_deadline(rail_server: Server) -> None:
    rail_server.apply('[sagas.order]\ndeadline = "1d"\nsteps = [{ name = "paid", signal = true }]')
    orders = rail_server.client().saga("order")
    orders.start("short", {}, deadline=datetime.now(UTC) + timedelta(minutes=15))
    orders.start("long", {})
    rail_server.advance(timedelta(minutes=16))
    assert (orders.get("short").failure.code, orders.get("long").failure) == ("deadline", None)


def test_a_schedule_can_publish_or_start_a_saga(server: Server, client: Client, name: str) -> None:
    server.apply(
        f"{{ topics: {{ {name}: {{}} }}, sagas: {{ {name}: {{ deadline: 1h, steps: [{{ name: a, signal: true }}] }} }} }}"
    )
    schedule = client.schedule(name)
    assert schedule.put("@yearly", {}, topic=name, type="tick")
    assert schedule.trigger().id.startswith(f"{name}@")
    assert not schedule.put("@yearly", {}, saga=name, search_keys=["all"], overlap="allow", time_zone="Asia/Tokyo")
    assert client.saga(name).get(schedule.trigger().id).phase == "running"
    assert [each.time_zone for each in client.schedules() if each.name == name] == ["Asia/Tokyo"]
    for wrong, cause in [
        ({}, "exactly one"),
        ({"queue": "a", "topic": "b"}, "exactly one"),
        ({"saga": name, "group": "g"}, "group"),
    ]:
        with pytest.raises(TypeError, match=cause):
            schedule.put("@yearly", {}, **wrong)


def test_a_message_is_named_in_exactly_one_way(client: Client) -> None:
    for id, dedup_id in [(None, None), ("1.1.m1.1", "o-1")]:
        with pytest.raises(TypeError, match="either a message's id or its dedup_id"):
            client.queue("orders").cancel(id, dedup_id=dedup_id)
