"""What the table of transactions needs of a driver or an ORM, and a way to run code in each kind of handler."""

import contextlib
import queue
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import psycopg

from ticketrail_client import Client, Hook, Inbox, Outbox, PermanentError, Task
from ticketrail_client.postgres import PostgresInbox
from ticketrail_client.testing import Server


class Psycopg:
    """The subclasses for the ORMs are in `frameworks`. `db` is what a handler gets."""

    # Then what it sets ends before the inbox writes its record.
    handler_is_in_savepoint = False

    def __init__(self, url: str, client: Client, closing: contextlib.ExitStack) -> None:
        self.url, self.client, self.closing = url, client, closing
        self.options = "-c statement_timeout=77s"

    def choose(self, level: str) -> None:
        self.options += " -c default_transaction_isolation=" + level.replace(" ", r"\ ")

    def inbox(self) -> Inbox:
        conninfo = psycopg.conninfo.make_conninfo(self.url, options=self.options)
        return self.closing.enter_context(contextlib.closing(PostgresInbox(conninfo)))

    @contextlib.contextmanager
    def transaction(self) -> Iterator[Any]:
        with psycopg.connect(self.url, options=self.options, autocommit=True) as db, db.transaction():
            yield db

    def savepoint(self, db: Any) -> AbstractContextManager[object]:
        return db.transaction()

    def run(self, db: Any, sql: str) -> Any:
        cursor = db.execute(sql)
        return cursor.fetchone()[0] if cursor.description else None

    def outbox(self, db: Any) -> Outbox:
        return self.client.outbox(db)


class _FirstAttempt(Hook):
    def __init__(self, watched: str) -> None:
        self.watched = watched
        self.ended: queue.Queue[Exception | None] = queue.Queue()

    def handle(self, task: Task) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self.ended.put(error)
            raise PermanentError("NO_SECOND_ATTEMPT") from None
        if task.queue == self.watched:
            self.ended.put(None)


def first_attempt(
    server: Server, name: str, inbox: Inbox, place: str, work: Callable[[Any, Any], object], **options: Any
) -> Exception | None:
    """Runs `work(body, db)` in the inbox's transaction, as a `marker`, a `step` or an `undo`. Returns the attempt's error."""

    def handle(body: dict, given: object, db: Any) -> None:
        work(body, db)

    hook = _FirstAttempt(f"{name}.{place}")
    with server.client(hooks=[hook]) as client:
        if place == "marker":
            worker = client.queue(hook.watched).worker(handle, inbox=inbox, **options)
            client.queue(hook.watched).send({})
        else:
            undo = f", undo: {name}.undo" if place == "undo" else ""
            steps = f"[{{ name: a, queue: {name}.step{undo} }}, {{ name: b, signal: true }}]"
            server.apply(f"saga: {name}\ndeadline: 1h\nsteps: {steps}")
            worker = client.participant(inbox, **options)
            if place == "undo":
                worker.step(f"{name}.step")(lambda _: client.saga(name).cancel("1") and None)
            getattr(worker, place)(hook.watched, transaction=True)(handle)
            client.saga(name).start("1", {})
        with worker:
            return hook.ended.get(timeout=60)
