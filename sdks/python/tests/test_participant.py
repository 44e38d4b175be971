import asyncio
import contextlib
import logging
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from functools import partial

import psycopg
import pytest

from support import stats, until
from ticketrail_client import Commit, DependencyUnavailableError, MemoryInbox, RetryError, _contract, _inbox, _io, _pb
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


def test_a_step_that_returns_when_it_is_told_to_stop_runs_again(server, client, name):
    define(server, name)
    participant, calls = client.participant(MemoryInbox(), timeout=1, concurrency=1), []

    @participant.step(name)
    def slow_at_first(input, call):
        is_stopped = call.task.wait_for_stop(0 if calls else 30)
        calls.append(is_stopped)
        return "unfinished" if is_stopped else "whole"

    with participant:
        client.saga(name).start("1", {})
        client.saga(name).signal("1", "b")
        assert client.saga(name).wait("1").output("a") == "whole"
    assert (calls, stats(server, name)["failed"]) == ([True, False], 1)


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
    rows = [(f"default|{name}|a|{kind}|1", state) for kind, state in (("do", "undone"), ("saga", "done"), ("undo", "done"))]
    assert query(conninfo, "SELECT key, state FROM ticketrail_inbox ORDER BY key") == rows
    assert stats(server, name)["failed"] == 2


@pytest.mark.parametrize("is_participant", [False, True])
@pytest.mark.parametrize("size", [2_000_000, 20_000_000])
def test_a_step_whose_commit_is_too_large_waits_for_an_operator(server, client, name, size, is_participant, caplog):
    def step(input):
        return Commit().enqueue(f"{name}.next", bytes(size))

    define(server, name)
    if is_participant:
        worker = client.participant(MemoryInbox())
        worker.step(name)(step)
    else:
        worker = client.queue(name).worker(step)
    with worker:
        client.saga(name).start("1", {})
        until(lambda: stats(server, name)["failed"])
    assert [stats(server, name)[count] for count in ("failed", "delayed", "moved_out")] == [1, 1, 0]
    assert client.saga(name).get("1").phase == "running"
    assert "COMMIT: " in caplog.text


def test_writes_after_a_handlers_own_rollback_are_discarded(server, client, inbox, conninfo, name, caplog):
    define(server, name)
    participant = client.participant(inbox)

    @participant.step(name, transaction=True)
    def step(input, call, db):
        if call.task.receive_count == 1:
            db.execute("ROLLBACK")
        db.execute("INSERT INTO effects VALUES (%s)", [f"attempt {call.task.receive_count}"])

    with participant:
        client.saga(name).start("1", {})
        client.saga(name).signal("1", "b")
        assert client.saga(name).wait("1").phase == "completed"
    assert query(conninfo, "SELECT key FROM effects") == [("attempt 2",)]
    assert "ROLLED_BACK: " in caplog.text


@pytest.mark.parametrize("goes_on", [False, True])
def test_a_handler_that_closes_its_connection_fails(server, client, inbox, conninfo, name, goes_on, caplog):
    define(server, name)
    participant = client.participant(inbox)

    @participant.step(name, transaction=True)
    def step(input, call, db):
        db.execute("INSERT INTO effects VALUES (%s)", [f"attempt {call.task.receive_count}"])
        if call.task.receive_count == 1:
            with contextlib.suppress(psycopg.OperationalError):
                db.execute("SELECT pg_terminate_backend(pg_backend_pid())")
        if call.task.receive_count < 3:
            db.close()
        if goes_on:
            db.execute("SELECT 1")

    with participant:
        client.saga(name).start("1", {})
        client.saga(name).signal("1", "b")
        assert client.saga(name).wait("1").phase == "completed"
    # The first attempt met an outage.
    assert (query(conninfo, "SELECT key FROM effects"), stats(server, name)["failed"]) == ([("attempt 3",)], 1)
    assert "ROLLED_BACK: expected a handler that leaves its connection open" in caplog.text


@pytest.mark.parametrize("goes_on", [False, True])
def test_a_timeout_in_a_transaction_is_no_outage(server, client, inbox, conninfo, name, goes_on, caplog):
    define(server, name)
    caplog.set_level(logging.INFO, "ticketrail_client")
    participant = client.participant(inbox, timeout=1, concurrency=1)

    @participant.step(name, transaction=True)
    def step(input, call, db):
        participant.stop()
        until(lambda: not query(conninfo, f"SELECT 1 FROM pg_stat_activity WHERE pid = {db.info.backend_pid}"))
        if goes_on:
            db.execute("SELECT 1")

    client.saga(name).start("1", {})
    assert participant.run().retried == 1
    assert ("its transaction is rolled back" if goes_on else "the handler to end within 1 s") in caplog.text
    assert "expected the inbox to answer" not in caplog.text


def test_only_an_outage_at_the_commit_counts_as_unavailable(inbox):
    async def commit_after(sql):
        async with inbox._begin(60, is_async=False) as db:
            await db.run(sql)

    twice = "CREATE TABLE seats (n int UNIQUE INITIALLY DEFERRED); INSERT INTO seats VALUES (1), (1)"
    with pytest.raises(RetryError, match="23505"):
        _io.drive(commit_after(twice))
    disk_full = """CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
        CREATE CONSTRAINT TRIGGER fails AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail();
        INSERT INTO effects VALUES ('x')"""
    with pytest.raises(DependencyUnavailableError):
        _io.drive(commit_after(disk_full))


@pytest.mark.parametrize("last", ["", "del inbox; gc.collect()"])
def test_an_inbox_that_is_not_closed_causes_no_warning(conninfo, last):
    program = [
        "import gc, sys",
        "from ticketrail_client.postgres import PostgresInbox",
        "inbox = PostgresInbox(sys.argv[1])",
        "inbox.create_table()",
        last,
    ]
    command = [sys.executable, "-Wa", "-c", "\n".join(program), conninfo]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")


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
    for kind in ("saga", "undo@7"):
        change(inbox, f"shop|order|pay|{kind}|1", partial(_inbox.succeed, b"x"))
    assert (inbox.forget(3_600), inbox.forget(0)) == (0, 1)
    assert query(conninfo, "SELECT key FROM ticketrail_inbox") == [("begun",)]


def test_an_undo_whose_record_may_have_been_pruned_is_in_doubt() -> None:
    now = datetime.now(UTC)
    for days, state in ((399, "undone"), (401, "undoing")):
        record = _inbox.begin_undo(1, _inbox.or_pruned(now - timedelta(days), None, now), now)
        assert (record.state, record.result) == (state, None)


def test_only_a_record_that_is_missing_or_has_failed_gives_way_to_what_the_saga_knows() -> None:
    now = datetime.now(UTC)
    for before, known, expected in (
        (None, b"told", ("undoing", 1, b"told")),
        (None, None, ("undoing", 1, None)),
        (_inbox.Record("failed", 4, now), b"told", ("undoing", 5, b"told")),
        (_inbox.Record("done", 4, now, result=b"held"), b"told", ("undoing", 5, b"held")),
        (_inbox.Record("undone", 4, now), b"told", ("undone", 5, None)),
    ):
        record = _inbox.begin_undo(1, _inbox.or_assumed(known, before, now), now)
        assert (record.state, record.epoch, record.result) == expected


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
