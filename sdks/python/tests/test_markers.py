import asyncio
import contextlib
import contextvars
from datetime import timedelta

import psycopg
import pytest

from support import column, stats, until
from ticketrail_client import Call, Client, MemoryInbox, RetryError, Task
from ticketrail_client.postgres import PostgresInbox
from ticketrail_client.testing import Server


def test_a_handler_and_its_outbox_commit_with_the_marker(
    server: Server, client: Client, rail_database_url: str, name: str
) -> None:
    def handle(body: str, task: Task, db: psycopg.Connection) -> None:
        db.execute("INSERT INTO effects VALUES (%s)", [f"attempt {task.receive_count}, {task.time_left > 30}"])
        client.outbox(db).queue("mail").send(body, group=f"attempt {task.receive_count}")
        if task.receive_count == 1:
            raise RetryError("BUSY", delay=0)

    sent = client.queue(name).send("tea")
    with contextlib.closing(PostgresInbox(rail_database_url)) as inbox, client.queue(name).worker(handle, inbox=inbox):
        until(lambda: stats(server, name)["acked"])
    assert column(rail_database_url, "SELECT key FROM effects") == ["attempt 2, True"]
    assert column(rail_database_url, "SELECT aggregate FROM ticketrail_outbox") == ["attempt 2"]
    (key,) = column(rail_database_url, "SELECT key FROM ticketrail_inbox WHERE state = 'done'")
    assert key.startswith(f"|default|{name}|{sent.id}|")


def test_a_direct_call_in_the_transaction_is_refused(server: Server, client: Client, rail_database_url: str, name: str) -> None:
    direct, contexts = client.queue(f"{name}.direct"), []

    def handle(body: object, task: Task, db: psycopg.Connection) -> None:
        contexts.append(contextvars.copy_context())
        direct.send("inside")

    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h, max_attempts: 1 }} }}")
    with contextlib.closing(PostgresInbox(rail_database_url)) as inbox, client.queue(name).worker(handle, inbox=inbox):
        result = client.queue(name).result(client.queue(name).send(1).id)
    assert "a direct send inside a transaction" in result.failure.text
    contexts[0].run(direct.send, "afterwards")
    assert direct.counts().ready == 1


def test_a_step_in_the_transaction_gets_no_earlier_progress(
    server: Server, client: Client, rail_database_url: str, name: str
) -> None:
    found = []

    def step(input: object, call: Call, db: psycopg.Connection) -> None:
        found.append(call.task.earlier_progress())
        call.task.report_progress(3)
        if call.task.receive_count == 1:
            raise RetryError("BUSY", delay=0)

    server.apply(f"saga: {name}\ndeadline: 1h\nsteps: [{{name: export, queue: {name}}}]")
    client.saga(name).start("s-1", {})
    with contextlib.closing(PostgresInbox(rail_database_url)) as inbox:
        steps = client.participant(inbox)
        steps.step(name, transaction=True)(step)
        with steps:
            until(lambda: stats(server, name)["acked"])
    assert found == [None, None]


def test_markers_and_steps_are_deleted_apart(server: Server, rail_database_url: str, name: str) -> None:
    async def handle(body: object, task: Task, db: object) -> None: ...

    async def work() -> int:
        async with server.async_client().queue(name).worker(handle, inbox=inbox):
            await asyncio.to_thread(until, lambda: column(rail_database_url, keys) == ["step", "|young"])
        return await inbox.forget_async(0)

    keys = 'SELECT key FROM ticketrail_inbox ORDER BY key COLLATE "C" LIMIT 3'
    with psycopg.connect(rail_database_url) as db:
        db.execute("""INSERT INTO ticketrail_inbox (key, state, changed_at)
            SELECT '|' || n, 'done', now() - interval '25 hours' FROM generate_series(0, 10000) AS n
            UNION VALUES ('|young', 'done', now() - interval '23 hours'), ('step', 'done', now() - interval '25 hours')""")
    with contextlib.closing(PostgresInbox(rail_database_url, keep_markers=timedelta(days=1))) as inbox:
        assert asyncio.run(work()) == 1
    assert column(rail_database_url, keys) == ["|young"]


def test_markers_need_a_database_and_a_handler_that_takes_it(client: Client) -> None:
    with pytest.raises(TypeError, match="for processed markers, but got a MemoryInbox"):
        client.queue("q").worker(lambda body, task, db: None, inbox=MemoryInbox())
    with pytest.raises(TypeError, match=r"takes \(body, task, db\)"):
        client.queue("q").worker(lambda body: None, inbox=PostgresInbox())
