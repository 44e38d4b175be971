import asyncio
import contextlib
from functools import partial

import psycopg
import pytest

from support import stats, until
from ticketrail_client import DependencyUnavailableError, MemoryInbox, RetryError, _contract, _inbox, _io, _pb
from ticketrail_client.postgres import PostgresInbox


@pytest.fixture
def conninfo(postgres, name):
    """A schema of this test alone."""
    with psycopg.connect(f"{postgres} dbname=postgres") as db:
        db.execute(f"CREATE SCHEMA {name}; CREATE TABLE {name}.effects (key text)")
    return f"{postgres} dbname=postgres application_name={name} options='-c search_path={name} -c DateStyle=German'"


@pytest.fixture
def inbox(conninfo):
    with contextlib.closing(PostgresInbox(conninfo)) as inbox:
        inbox.create_table()
        yield inbox


def query(conninfo, sql):
    with psycopg.connect(conninfo) as db:
        return db.execute(sql).fetchall()


def change(inbox, key, how):
    return _io.drive(inbox._change(key, how, False))


def define(server, name):
    steps = f"[{{ name: a, queue: {name}, undo: {name}.undo, retry: {{ backoff_base: 10ms }} }}, {{ name: b, signal: true }}]"
    server.apply(f"sagas: {{ {name}: {{ deadline: 1h, steps: {steps} }} }}")


def test_a_stored_commit_keeps_fields_of_later_versions():
    unknown = b"\xfa\x01\x03new"
    commit = _pb.CommitRequest.FromString(_pb.CommitRequest(namespace="shop").SerializeToString() + unknown)
    output, replayed = _contract.decode(_contract.encode((b"out", commit)))
    assert (output, replayed.SerializeToString()) == (b"out", b"\x12\x04shop" + unknown)
    assert _contract.decode(_contract.encode((b"", None))) == (b"", None)


def test_a_success_after_the_timeout_is_recorded(server, client, name):
    define(server, name)
    participant, calls = client.participant(MemoryInbox(), timeout=0.2, concurrency=1), []

    @participant.step(name)
    def late(input, call):
        calls.append(call.task.wait_for_stop(30))
        return "late"

    with participant:
        client.saga(name).start("1", {})
        client.saga(name).signal("1", "b")
        assert client.saga(name).wait("1").output("a") == "late"
    assert (calls, stats(server, name)["failed"]) == ([True], 1)


def test_a_transaction_commits_with_its_record_or_not_at_all(server, inbox, conninfo, name):
    define(server, name)
    client = server.async_client()
    participant = client.participant(inbox)

    @participant.step(name, transaction=True)
    async def step(input, call, db):
        await db.execute("INSERT INTO effects VALUES (%s)", [f"attempt {call.task.receive_count}"])
        if call.task.receive_count == 1:
            raise RetryError("BUSY")
        if call.task.receive_count == 2:
            with contextlib.suppress(psycopg.Error):
                await db.execute("SELECT 1 / 0")

    @participant.undo(f"{name}.undo", transaction=True)
    def undo(input, call, db):
        db.execute("INSERT INTO effects VALUES ('undo')")

    async def main():
        async with participant:
            await client.saga(name).start("1", {})
            await asyncio.to_thread(until, lambda: query(conninfo, "SELECT 1 FROM effects"))
            await client.saga(name).cancel("1")
            assert (await client.saga(name).wait("1")).phase == "compensated"

    asyncio.run(main())
    assert query(conninfo, "SELECT key FROM effects ORDER BY key") == [("attempt 3",), ("undo",)]
    assert query(conninfo, "SELECT key, state FROM ticketrail_inbox") == [(f"default|{name}|a|do|1", "undone")]
    assert stats(server, name)["failed"] == 2


def test_a_key_is_escaped_if_the_database_cannot_store_it(postgres, name):
    with psycopg.connect(f"{postgres} dbname=postgres", autocommit=True) as db:
        db.execute(f"CREATE DATABASE {name} ENCODING LATIN1 TEMPLATE template0")
    with contextlib.closing(PostgresInbox(f"{postgres} dbname={name}")) as inbox:
        inbox.create_table()
        for key in ("é", "é'€"):
            change(inbox, key, _inbox.end_undo)
    assert query(f"{postgres} dbname={name}", "SELECT key FROM ticketrail_inbox ORDER BY key") == [
        (r"\\u{e9}\'\u{20ac}",),
        ("é",),
    ]


def test_only_ended_calls_are_forgotten(inbox, conninfo):
    change(inbox, "begun", partial(_inbox.begin, 1))
    change(inbox, "done", partial(_inbox.succeed, b"x"))
    assert (inbox.forget(3_600), inbox.forget(0)) == (0, 1)
    assert query(conninfo, "SELECT key FROM ticketrail_inbox") == [("begun",)]


def test_a_connection_that_died_while_idle_is_replaced(inbox, postgres, name):
    kill = f"SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE application_name = '{name}'"
    assert query(f"{postgres} dbname=postgres", kill) == [(True,)]
    assert change(inbox, "key", _inbox.end_undo).state == "undone"


def test_a_silent_database_counts_as_unavailable(inbox):
    async def hang():
        async with inbox._begin(60, is_async=False) as db:
            await db.run("SELECT pg_sleep(30)", limit=0.05)

    with pytest.raises(DependencyUnavailableError):
        _io.drive(hang())
