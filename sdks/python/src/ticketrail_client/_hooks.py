"""Hooks: a program's own code around each send and each handler."""

import contextlib
import inspect
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Literal

lazy from ._task import Task

log = logging.getLogger("ticketrail_client")

Operation = Literal["send", "publish", "start", "signal", "cancel", "commit"]
Via = Literal["direct", "outbox", "ack"]


@dataclass(frozen=True, kw_only=True)
class Outgoing:
    """A call, as a hook sees it."""

    operation: Operation
    """What it does."""
    destination: str
    """The queue, the topic or the saga's definition; empty for a commit."""
    count: int
    """How many messages, events and changes of sagas it has."""
    via: Via
    """Whether it is a call to the cluster, a row of the outbox, or the commit that a handler has returned."""
    headers: dict[str, str] = field(default_factory=dict)
    """Headers to add to each of its messages, events and starts. The caller's own stay."""


class Hook:
    """Code around the sends and the handlers of a client. Override either method, and give the hook to a client in `hooks`.

    Both are generators that yield once. The call or the handler runs at the `yield`, and its exception is raised there.
    So one hook serves blocking code and asyncio, where it must not block.
    """

    def send(self, outgoing: Outgoing) -> Iterator[None]:
        """Runs around a call, with all its retries. To refuse the call, raise before the `yield`.

        It cannot hide a failure. What it raises after a direct call has succeeded is only logged.
        """
        yield

    def handle(self, task: Task) -> Iterator[None]:
        """Runs around the decoding, the inbox's transaction and the handler, in the job's own thread or context.

        What it raises or returns settles the message, as for a handler. Returning None after the handler's success keeps the
        handler's result.
        """
        yield


def _overriding(hooks: list[Hook], method: str) -> tuple[Hook, ...]:
    for hook in hooks:
        if not isinstance(hook, Hook):
            raise TypeError(f"expected an instance of a subclass of Hook, but got {hook!r}")
        if not inspect.isgeneratorfunction(getattr(hook, method)):
            raise TypeError(f"expected {type(hook).__name__}.{method} to be a plain `def` with a `yield`, but it is not")
    return tuple(hook for hook in hooks if getattr(getattr(hook, method), "__func__", None) is not getattr(Hook, method))


def _misbehaved(steps: Any, how: str) -> RuntimeError:
    steps.close()
    return RuntimeError(f"expected {steps.__qualname__} to yield once, but it {how}")


@contextlib.contextmanager
def _around_send(hook: Hook, outgoing: Outgoing) -> Iterator[None]:
    steps: Any = hook.send(outgoing)
    if next(steps, steps) is steps:
        raise _misbehaved(steps, "returned first; raise to refuse a call")
    try:
        yield
    except BaseException as failure:
        try:
            steps.throw(failure)
            steps.close()
        except BaseException as raised:
            if raised is not failure and not isinstance(raised, StopIteration):
                log.exception("%s has failed after its call had", steps.__qualname__)
        raise
    try:
        if next(steps, steps) is not steps:
            raise _misbehaved(steps, "yielded again")
    except Exception:
        if outgoing.via != "direct":
            raise
        # An error would make the caller send again.
        log.exception("%s has failed, but its call has taken effect", steps.__qualname__)


class Hooks:
    """The hooks of a client, from the outermost."""

    def __init__(self, hooks: Iterable[Hook] = ()) -> None:
        given = list(hooks)
        self._of_sends = _overriding(given, "send")
        self._of_handlers = _overriding(given, "handle")

    @contextlib.contextmanager
    def send(self, outgoing: Outgoing) -> Iterator[None]:
        with contextlib.ExitStack() as entered:
            for hook in self._of_sends:
                entered.enter_context(_around_send(hook, outgoing))
            yield

    async def handle[T](self, task: Task, work: Callable[[], Awaitable[T]], encode: Callable[[object], T], depth: int = 0) -> T:
        """`encode` makes a result of what a hook has returned."""
        if depth == len(self._of_handlers):
            return await work()
        steps: Any = self._of_handlers[depth].handle(task)
        result = None
        try:
            next(steps)
            try:
                result = await self.handle(task, work, encode, depth + 1)
            except BaseException as failure:
                steps.throw(failure)
            else:
                next(steps)
        except StopIteration as end:
            returned = end.value
        else:
            raise _misbehaved(steps, "yielded again")
        return result if result is not None and returned is None else encode(returned)
