"""Calling a user's handler, and the verdict that follows from how it ends.

The coroutines here never suspend for a `def` handler, so `_io.drive` runs them on a thread of the pool.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
import types
import typing
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from . import _bodies, _io, _pb, _time, _trace
from ._changes import Commit, cut
from ._core import log
from ._errors import DependencyUnavailableError, NoEffectError, PermanentError, RetryError, TaskError
from ._task import Job, Output

OUTPUT_BYTES = 64 << 10
CANCELLED = "CancelledError"
# An output, and the changes that go with it.
Result = tuple[bytes, _pb.CommitRequest | None]
Verdict = tuple[_pb.Settlement, _pb.CommitRequest | None]


@dataclass(frozen=True)
class Route:
    """All that is done for a message, and whether that happens on the caller's loop."""

    work: Callable[[Job], Awaitable[Result]]
    is_async: bool


class Function:
    """A user's function that takes the first one or more of `offered`, and at least `least`."""

    def __init__(self, function: Callable[..., Any], offered: tuple[str, ...], least: int = 1) -> None:
        self._function = function
        self.name = getattr(function, "__qualname__", type(function).__name__)
        self.is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"expected a handler that returns, but {self.name} yields")
        self._signature = inspect.signature(function)
        for count in range(len(offered), least - 1, -1):
            try:
                self._signature.bind(*offered[:count])
            except TypeError:
                continue
            self._count = count
            return
        raise TypeError(f"expected a handler that takes ({', '.join(offered)}), but got {self.name}{self._signature}")

    async def call(self, job: Job, *arguments: object) -> Any:
        if job.told:
            raise RetryError("STOPPED", "the handler was told to stop before it began")
        if not self.is_async:
            return self._function(*arguments[: self._count])
        task = asyncio.current_task()
        assert task is not None
        cancelled = False

        def cancel() -> None:
            nonlocal cancelled
            # Only the handler is cancelled, never what records its end.
            if job.cancel is post:
                cancelled = task.cancel()

        post = job.cancel = functools.partial(_io.post, task.get_loop(), cancel)
        try:
            if job.told:
                post()
            return await self._function(*arguments[: self._count])
        except asyncio.CancelledError:
            raise RetryError(CANCELLED, "the handler was cancelled") from None
        finally:
            job.cancel = None
            if cancelled and sys.version_info >= (3, 11):
                task.uncancel()


class Handler(Function):
    """A function whose first argument is the decoded body."""

    def __init__(self, function: Callable[..., Any], offered: tuple[str, ...], least: int = 1) -> None:
        super().__init__(function, offered, least)
        annotation = next(iter(self._signature.parameters.values())).annotation
        inner = inspect.unwrap(function)
        while isinstance(inner, functools.partial):
            inner = inspect.unwrap(inner.func)
        names = getattr(inner if inspect.isroutine(inner) else type(inner).__call__, "__globals__", {})
        # Only this annotation is resolved: the others may name types that are imported for the type checker alone.
        holder = types.SimpleNamespace(__annotations__={"body": Any if annotation is inspect.Parameter.empty else annotation})
        try:
            self._decode = _bodies.decoder(typing.get_type_hints(holder, names)["body"])
        except NameError as error:
            raise TypeError(f"expected the body's type in the module of {self.name} at run time, but {error}") from None

    async def handle(self, job: Job, namespace: str, *more: object) -> Result:
        message = job.delivery.message
        try:
            body = self._decode(message.body, message.content_type)
        except Exception as error:
            problem = f"it is not JSON: {error}" if type(error).__name__ == "JSONDecodeError" else error
            raise PermanentError("DECODE", f"expected a body that {self.name} can take, but {problem}") from None
        returned = await self.call(job, body, *more)
        if returned is None:
            return b"", None
        if not isinstance(returned, Output):
            returned = Output(None, returned) if isinstance(returned, Commit) else Output(returned)
        try:
            return _bodies.encode_output(returned.value), returned.commit._request(namespace) if returned.commit else None
        except (TypeError, ValueError) as error:
            raise RetryError("OUTPUT", f"the output of {self.name} cannot be sent: {error}") from None

    def require_blocking(self) -> None:
        if self.is_async:
            raise TypeError(f"expected a `def` handler, but {self.name} is `async def`; use AsyncClient")


def failure(error: TaskError) -> _pb.Settlement:
    code, text = cut(error.code, 256), cut(error.text, 512)
    if isinstance(error, PermanentError):
        return _pb.Settlement(reject=_pb.Reject(code=code, text=text, no_effect=isinstance(error, NoEffectError)))
    seconds = getattr(error, "delay", None)
    delay = None if seconds is None else _time.to_wire(seconds)
    if isinstance(error, DependencyUnavailableError):
        return _pb.Settlement(unavailable=_pb.Unavailable(dependency=error.dependency, code=code, text=text, delay=delay))
    return _pb.Settlement(retry=_pb.Retry(code=code, text=text, delay=delay))


def _describe(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return ""


async def judge(route: Route, job: Job) -> Verdict:
    try:
        with _trace.process(job.delivery):
            output, commit = await route.work(job)
        if len(output) > OUTPUT_BYTES:
            # The work is done. A step that is rejected would count as one without an effect, and not be undone.
            kind = RetryError if job.delivery.HasField("saga") else PermanentError
            raise kind("OUTPUT", f"expected an output of at most {OUTPUT_BYTES} bytes, but the handler gave {len(output)}")
        return _pb.Settlement(ack=_pb.Ack(output=output)), commit
    except TaskError as error:
        # The SDK's own failures would otherwise show only in the message's history.
        ours = error.code in ("DECODE", "OUTPUT", "NO_SAGA", "NO_HANDLER") or isinstance(error, DependencyUnavailableError)
        (log.warning if ours else log.info)("message %s of %s: %s", job.delivery.message.id, job.delivery.message.queue, error)
        return failure(error), None
    except BaseException as error:
        # On the caller's loop, these end the program or the task. On a thread of the pool, they would only lose the slot.
        if route.is_async and isinstance(error, KeyboardInterrupt | SystemExit | GeneratorExit | asyncio.CancelledError):
            raise
        if not job.told:
            log.exception("the handler of message %s of %s failed", job.delivery.message.id, job.delivery.message.queue)
        return failure(RetryError(type(error).__name__, _describe(error))), None
