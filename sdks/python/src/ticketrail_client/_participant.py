"""Participants: workers that carry out the steps of sagas, and undo them."""

import copy
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from . import _contract, _inbox, _sql_inbox
from ._core import Core
from ._errors import PermanentError
from ._handler import Function, Handler, Result, Route
from ._inbox import Inbox
from ._run import INBOX_TIMEOUT, Plan
from ._settings import WorkerOptions
from ._sql_inbox import SqlInbox
from ._sql_transaction import Transaction
from ._task import Call, Job
from ._worker import AsyncWorker, BaseWorker, Worker

# What one receive can name.
_QUEUES = 16


async def _misplaced(job: Job) -> Result:
    queue = job.delivery.message.queue
    if not job.delivery.HasField("saga"):
        raise PermanentError(
            "NO_SAGA", f"expected a message of a saga on {queue}, but it belongs to none; send it to another queue"
        )
    what = "an undo" if job.delivery.saga.undo else "a step"
    raise PermanentError("NO_HANDLER", f"expected a handler for {what} on {queue}, but this worker has none")


class BaseParticipant(BaseWorker):
    def __init__(self, core: Core, inbox: Inbox, options: WorkerOptions) -> None:
        super().__init__(core, options, self._make_plan)
        if not isinstance(inbox, Inbox):
            raise TypeError(f"expected an inbox, such as a MemoryInbox or a PostgresInbox, but got {inbox!r}")
        self._inbox = inbox
        self._routes: dict[tuple[str, bool], Route] = {}

    def step[F: Callable[..., object]](self, queue: str, *, transaction: bool = False) -> Callable[[F], F]:
        """A decorator for the handler of the steps that come from this queue: `handler(input)` or `handler(input, call)`.

        With `transaction`, it is `handler(input, call, db)`, and runs in the transaction of the inbox: its changes and its
        record commit together. `db` is the psycopg connection of a `PostgresInbox`, or the session of a `SQLAlchemyInbox`. With a
        `DjangoInbox`, the ORM is in the transaction, and the handler need not take `db`.
        """
        return partial(self._add, queue, False, transaction, None)

    def undo[F: Callable[..., object]](
        self, queue: str, *, transaction: bool = False, ask: Callable[[Call], bool | Awaitable[bool]] | None = None
    ) -> Callable[[F], F]:
        """As `step`, for the undos that come from this queue. The handler must succeed if there is nothing left to undo.

        `ask(call)` is asked about a call that did not end: it returns whether the other side has an effect under
        `call.forward_key`. It is `async def` if the handler is.
        """
        return partial(self._add, queue, True, transaction, None if ask is None else Function(ask, ("call",)))

    def _add[F: Callable[..., object]](self, queue: str, undo: bool, transaction: bool, ask: Function | None, function: F) -> F:
        offered = ("input", "call")
        if transaction:
            inbox = _sql_inbox.transactional(self._inbox, "transaction=True")
            handler = _sql_inbox.handler_in(inbox, function, offered, self._core.codec)
            work = partial(self._in_transaction, inbox, handler, ask)
        else:
            handler = Handler(function, offered, codec=self._core.codec)
            work = partial(self._plain, handler, ask)
        if not isinstance(self, AsyncWorker):
            handler.require_blocking()
        if ask is not None and ask.is_async != handler.is_async:
            raise TypeError(f"expected {ask.name} and {handler.name} to be both `def` or both `async def`, but they differ")
        self._inbox._require_support(handler.is_async)
        if self._run is not None:
            raise RuntimeError(f"expected all handlers before the participant runs, but {handler.name} came later")
        if (queue, undo) in self._routes:
            raise ValueError(f"expected one {'undo' if undo else 'step'} handler for {queue}, but {handler.name} is the second")
        self._routes[queue, undo] = Route(work, handler.is_async, transaction)
        return function

    def _make_plan(self) -> Plan:
        queues = list(dict.fromkeys(queue for queue, _ in self._routes))
        if not 1 <= len(queues) <= _QUEUES:
            raise ValueError(f"expected a participant with 1 to {_QUEUES} queues of steps and undos, but it has {len(queues)}")
        misplaced = Route(_misplaced, is_async=False)

        def route(job: Job) -> Route:
            place = (job.delivery.message.queue, job.delivery.saga.undo)
            if not job.delivery.HasField("saga") or (found := self._routes.get(place)) is None:
                return misplaced
            return replace(found, work=partial(self._check, found.is_async)) if job.delivery.saga.check else found

        plan = Plan(queues, route, is_participant=True, default_timeout=INBOX_TIMEOUT)
        if not isinstance(inbox := self._inbox, SqlInbox):
            return plan
        is_async = all(each.is_async for each in self._routes.values())
        pools = {each.is_async: inbox._pool_limit(each.is_async) for each in self._routes.values() if each.in_transaction}
        return replace(plan, answers_checks=True, pools=pools, prune=partial(inbox._prune_sagas, is_async), prunes_async=is_async)

    async def _check(self, is_async: bool, job: Job) -> Result:
        return await _contract.check(partial(self._inbox._change, is_async=is_async), Call(job))

    async def _plain(self, handler: Handler, ask: Function | None, job: Job) -> Result:
        call = Call(job)
        store = partial(self._inbox._change, is_async=handler.is_async)
        handle = partial(handler.handle, job, call)
        if not call.undo:
            return await _contract.step(store, job.timeout, call, handle)
        ended = await _contract.begin_undo(store, job.timeout, call, ask, in_transaction=False)
        return ended or await _contract.undo(store, job.timeout, call, handle)

    async def _in_transaction(self, inbox: SqlInbox, handler: Handler, ask: Function | None, job: Job) -> Result:
        # What earlier attempts did was rolled back.
        job.delivery.ClearField("progress")
        begun = Call(job)
        # That calls are refused must last, even if the undo's handler fails. So it is a transaction of its own.
        apart = partial(inbox._change, is_async=handler.is_async)
        if begun.undo and (ended := await _contract.begin_undo(apart, job.timeout, begun, ask, in_transaction=True)):
            return ended

        async def work(db: Transaction) -> Result:
            call = copy.copy(begun)
            handle = partial(db.guarded, job, partial(handler.handle, job, call, db.db))
            if not call.undo:
                return await _contract.step(db.change, job.timeout, call, handle)
            # Two workers may have come this far.
            if (await db.change(call.forward_key, _inbox.lock)).state != "undoing":
                return await _contract.end_undo(db.change, call, _contract.NOTHING)
            return await _contract.undo(db.change, job.timeout, call, handle)

        return await inbox._transact(job.timeout, handler.is_async, work)


class Participant(BaseParticipant, Worker):
    """A worker for the steps of sagas and their undos. It comes from `Client.participant`.

    Messages come at least once, and an undo can overtake its step. The participant keeps both from your handlers, by what its
    inbox has recorded. A step must have no effect after the participant's `timeout`: pass `call.task.time_left` on.
    """


class AsyncParticipant(BaseParticipant, AsyncWorker):
    """`Participant` for asyncio. It comes from `AsyncClient.participant`."""
