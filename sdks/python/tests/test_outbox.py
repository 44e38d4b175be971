import asyncio
import concurrent.futures
import re
import uuid
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import psycopg
import pytest

from support import ROOT, column, stats
from ticketrail_client import AsyncClient, Client, Commit, Outbox, OutboxRow, RefusedError, _pb, schema
from ticketrail_client._sql_transaction import AFTER_HANDLER
from ticketrail_client.postgres import install
from ticketrail_client.testing import Server

ROWS = "SELECT queue FROM ticketrail_outbox ORDER BY id"


class Recorder:
    def __init__(self) -> None:
        self.rows: list[OutboxRow] = []

    def insert_outbox_row(self, row: OutboxRow) -> None:
        self.rows.append(row)


def test_the_schema_is_that_of_the_relay() -> None:
    assert (ROOT / "crates/client/src/outbox/schema.sql").read_bytes() == schema.OUTBOX.encode()
    assert (ROOT / "crates/client/src/saga/inbox/postgres.sql").read_bytes() == schema.INBOX.encode()
    assert (ROOT / "crates/client/src/saga/inbox/after-handler.sql").read_bytes() == AFTER_HANDLER.encode()


def test_programs_can_install_at_the_same_time(postgres: str, name: str) -> None:
    with psycopg.connect(f"{postgres} dbname=postgres") as db:
        db.execute(f"CREATE SCHEMA {name}")
    conninfo = f"{postgres} dbname=postgres options='-c search_path={name}'"
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(install, [conninfo] * 4))
    tables = column(conninfo, f"SELECT tablename FROM pg_tables WHERE schemaname = '{name}' ORDER BY 1")
    assert tables == ["ticketrail_inbox", "ticketrail_outbox", "ticketrail_outbox_home"]


def test_only_committed_calls_reach_the_cluster(rail_server_with_relay: Server, rail_database_url: str) -> None:
    server = rail_server_with_relay
    server.apply("saga: order\ndeadline: 1h\nsteps: [{ name: paid, signal: true }]")
    client = server.client()
    with psycopg.connect(rail_database_url, cursor_factory=psycopg.RawCursor) as db, db.transaction() as transaction:
        client.outbox(transaction).queue("mail").send("kept")
        with db.transaction(force_rollback=True):
            client.outbox(db).queue("mail").send("in a savepoint that is rolled back")
        client.outbox(db).saga("order").start("o-1", {})
        client.outbox(db).saga("order").signal_failure("o-1", "paid", "DECLINED", "no funds")
    server.advance(0)
    failure = client.saga("order").get("o-1").failure
    assert failure and (failure.step, failure.code, failure.text) == ("paid", "DECLINED", "no funds")
    assert stats(server, "mail")["enqueued"] == 1


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_transaction_that_has_ended_is_refused(rail_database_url: str, dead_address: str, autocommit: bool) -> None:
    client = Client(dead_address)
    with psycopg.connect(rail_database_url, autocommit=autocommit) as db:
        with db.transaction() as ended:
            kept = client.outbox(db).queue("mail")
            kept.send(1)
        with pytest.raises(RuntimeError, match="expected an open transaction"):
            kept.send(2)
        with db.transaction(), pytest.raises(RuntimeError, match="expected an open transaction"):
            client.outbox(ended).queue("mail").send(3)
    assert column(rail_database_url, ROWS) == ["@queue mail"]


def test_a_pipeline_needs_an_open_transaction_too(rail_database_url: str, dead_address: str) -> None:
    with psycopg.connect(rail_database_url, autocommit=True) as db:
        outbox = Client(dead_address).outbox(db)
        with db.pipeline(), db.transaction():
            outbox.queue("kept").send(1)
        with pytest.raises((psycopg.Error, RuntimeError), match="transaction"), db.pipeline():
            db.execute("BEGIN")
            db.execute("ROLLBACK")
            outbox.queue("lost").send(1)
    assert column(rail_database_url, ROWS) == ["@queue kept"]


def test_each_client_takes_only_its_kind_of_transaction(rail_database_url: str, dead_address: str) -> None:
    async def write() -> None:
        async with await psycopg.AsyncConnection.connect(rail_database_url) as db, db.transaction() as transaction:
            with pytest.raises(TypeError, match=r"AsyncClient\.outbox"):
                Client(dead_address).outbox(db)
            await AsyncClient(dead_address).outbox(transaction).topic("news").publish(1)

    asyncio.run(write())
    with pytest.raises(TypeError, match=r"Client\.outbox"):
        AsyncClient(dead_address).outbox(Recorder())
    assert column(rail_database_url, ROWS) == ["@topic news"]


def test_a_row_is_a_commit_with_one_part(dead_address: str) -> None:
    recorder = Recorder()
    outbox = Client(dead_address, namespace="shop").outbox(recorder, max_body_bytes=2 << 20)
    outbox.queue("mail").send(bytes(2 << 20), group="g", max_attempts=0, backoff_base=1, backoff_cap=timedelta(minutes=1))
    ((queue, aggregate, operation, body),) = recorder.rows
    change = _pb.CommitRequest.FromString(body)
    retry = change.enqueue[0].message.retry
    assert (queue, aggregate, operation, change.namespace) == ("@queue mail", "g", "send", "shop")
    assert (retry.HasField("max_attempts"), retry.backoff_base.seconds, retry.backoff_cap.seconds) == (True, 1, 60)


@pytest.mark.parametrize(
    ("call", "cause"),
    [
        (lambda outbox: outbox.queue("mail.").send(1), "queue: "),
        (lambda outbox: outbox.queue("mail\n").send(1), "queue: "),
        (lambda outbox: outbox.queue("mail").send(1, headers={"": "x"}), "headers: "),
        (lambda outbox: outbox.queue("mail").send(1, backoff_base=2, backoff_cap=1), "backoff_cap"),
        (lambda outbox: outbox.topic("news").publish(1, tags={str(n): "" for n in range(65)}), "tags: "),
        (lambda outbox: outbox.topic("news").publish(1, aggregate_id="é" * 129), "aggregate_id: "),
        (lambda outbox: outbox.queue("mail").send(1, group="a\0"), "group: "),
        (lambda outbox: outbox.queue("mail").send(1, dedup_id="a\x85"), "dedup_id: "),
        (lambda outbox: outbox.topic("news").publish(1, id="a\n"), "event_id: "),
        (lambda outbox: outbox.saga("order").start("o", 1, search_keys=[""]), "search_keys: "),
        (lambda outbox: outbox.queue("mail").send(1, available_at=datetime(2100, 1, 1)), "time zone"),
        (lambda outbox: outbox.queue("mail").send(1, available_at=datetime.now(UTC) + timedelta(367)), "available_at: "),
        (lambda outbox: outbox.saga("order").start("", 1), "id: "),
        (lambda outbox: outbox.saga("order").start("o", 1, search_keys=["a", "b", "c", "d"]), "search_keys: "),
        (lambda outbox: outbox.saga("order").start("o", 1, deadline=datetime(2100, 1, 1)), "time zone"),
        (lambda outbox: outbox.saga("order").start("o", 1, deadline=datetime.now(UTC) + timedelta(367)), "deadline: "),
        (lambda outbox: outbox.saga("order").signal_failure("o", "paid", "NO", "x" * 513), "text: "),
    ],
)
def test_a_value_beyond_a_limit_writes_no_row(dead_address: str, call: Callable[[Outbox], None], cause: str) -> None:
    recorder = Recorder()
    with pytest.raises((RefusedError, ValueError), match=cause):
        call(Client(dead_address).outbox(recorder))
    assert recorder.rows == []


@pytest.mark.parametrize("value", [0, uuid.UUID(int=7)])
def test_an_argument_that_is_no_str_is_named(dead_address: str, value: Any) -> None:
    client, recorder = Client(dead_address), Recorder()
    shared: list[tuple[str, Callable[[Any], object]]] = [
        ("`name`", lambda via: via.queue(value).send(1)),
        ("`name`", lambda via: via.topic(value).publish(1)),
        ("`group`", lambda via: via.queue("q").send(1, group=value)),
        ("`dedup_id`", lambda via: via.queue("q").send(1, dedup_id=value)),
        ("`headers['user']`", lambda via: via.queue("q").send(1, headers={"user": value})),
        ("`id`", lambda via: via.topic("t").publish(1, id=value)),
        ("`aggregate_id`", lambda via: via.topic("t").publish(1, aggregate_id=value)),
        ("a key of `tags`", lambda via: via.topic("t").publish(1, tags={value: ""})),
        ("`definition`", lambda via: via.saga(value).start("o", 1)),
        ("`id`", lambda via: via.saga("s").start(value, 1)),
        ("each of `search_keys`", lambda via: via.saga("s").start("o", 1, search_keys=[value])),
        ("`step`", lambda via: via.saga("s").signal("o", value)),
        ("`code`", lambda via: via.saga("s").signal_failure("o", "paid", value)),
        ("`reason`", lambda via: via.saga("s").cancel("o", value)),
    ]
    direct: list[tuple[str, Callable[[Any], object]]] = [
        ("`id`", lambda via: via.saga("s").get(value)),
        ("`id`", lambda via: asyncio.run(AsyncClient(dead_address).saga("s").wait(value))),
        ("`id`", lambda via: Commit().cancel("s", value)),
        ("`dedup_id`", lambda via: via.queue("q").result(dedup_id=value)),
        ("`group`", lambda via: via.schedule("s").put("@every 1h", 1, queue="q", group=value)),
    ]
    for via, calls in ((client, shared + direct), (client.outbox(recorder), shared)):
        for argument, call in calls:
            with pytest.raises(TypeError, match=re.escape(f"expected a str as {argument}, but got {type(value).__name__}")):
                call(via)
    assert recorder.rows == []


def test_a_message_expires_after_its_ttl(rail_server_with_relay: Server, rail_database_url: str) -> None:
    client = rail_server_with_relay.client()
    client.queue("mail").send("direct", ttl=3_600)
    client.queue("mail").send("kept")
    client.commit(Commit().enqueue("mail", "commit", ttl=timedelta(hours=1)))
    with psycopg.connect(rail_database_url) as db, db.transaction():
        client.outbox(db).queue("mail").send("outbox", ttl=3_600)
        with pytest.raises(ValueError, match="ttl"):
            client.outbox(db).queue("mail").send("never", ttl=0)
    for minutes, ready in ((50, 4), (20, 1)):
        rail_server_with_relay.advance(timedelta(minutes=minutes))
        assert client.queue("mail").counts().ready == ready


def test_a_message_has_a_delay_or_a_time(client: Client, name: str) -> None:
    queue, now = client.queue(name), datetime.now(UTC)
    with pytest.raises(TypeError, match="either a delay or available_at"):
        queue.send(1, delay=0, available_at=now)
    queue.send(1, available_at=now + timedelta(days=1))
    queue.send(2, available_at=now - timedelta(days=1))
    assert (queue.counts().delayed, queue.counts().ready) == (1, 1)
