"""Calling a user's handler, and the verdict that follows from how it ends.

The coroutines here never suspend for a `def` handler, so `_io.drive` runs them on a thread of the pool.
"""

import annotationlib
import asyncio
import concurrent.futures
import contextlib
import dataclasses
import functools
import inspect
import logging
import types
import typing
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from dataclasses import dataclass
from typing import Any

from . import _bodies, _causes, _executors, _isolation, _pb, _stack_trace, _time
from ._cancel import cancelling_task
from ._changes import Commit, cut
from ._core import log
from ._errors import DependencyUnavailableError, NoEffectError, PermanentError, RetryError, TaskError
from ._hooks import Hooks
from ._sends import Sends
from ._task import Job, Output, Task

OUTPUT_BYTES = 64 << 10
# A user's hook that drops an error would turn a refusal into proof.
_HOOKS_OF_CHECKS = Hooks([_isolation.DjangoUpkeep()])
_SDK_FAILURE_CODES = ("DECODE", "OUTPUT", "COMMIT", "ROLLED_BACK", "NO_SAGA", "NO_HANDLER")
# The delay of a step that must not be retried without an operator. It outlasts the saga's deadline.
_UNTIL_AN_OPERATOR = 365 * 24 * 3_600
_OWN_MODULES = ("ticketrail_client._task", "ticketrail_client._changes")
# An output, and the changes that go with it.
Result = tuple[bytes, _pb.CommitRequest | None]
Verdict = tuple[_pb.Settlement, _pb.CommitRequest | None]


@dataclass(frozen=True)
class Route:
    """All that is done for a message, and whether that happens on the caller's loop."""

    work: Callable[[Job], Awaitable[Result]]
    is_async: bool
    # Whether the handler holds a connection of the inbox.
    in_transaction: bool = False


def _is_pending(value: object) -> bool:
    return value is not None and (inspect.isawaitable(value) or isinstance(value, concurrent.futures.Future))


def _parts(value: Any) -> Iterable[object]:
    if isinstance(value, Mapping):
        return (*value.keys(), *value.values())
    if isinstance(value, list | tuple | deque | Set):
        return value
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    if hasattr(value, "model_dump"):
        return (*getattr(value, "__dict__", {}).values(), getattr(value, "model_extra", None))
    return ()


def _require_data(output: object) -> None:
    """Refuses unfinished work and commits at any depth. A codec might write them as data, and report success."""
    unchecked = [output]
    # A value can contain itself. Each is kept, so that no other gets its id.
    seen: dict[int, object] = {}
    while unchecked:
        value = unchecked.pop()
        if value is None or type(value) in (str, int, float, bool, bytes) or id(value) in seen:
            continue
        seen[id(value)] = value
        kind = type(value)
        if _is_pending(value) or inspect.isgenerator(value) or inspect.isasyncgen(value):
            raise TypeError(f"expected data, but it has a {kind.__name__}, whose work may not be done")
        # By module too, because it may come from another copy of this package.
        if isinstance(value, Commit | Output) or kind.__module__.endswith(_OWN_MODULES):
            raise TypeError(
                f"expected data, but it has a {kind.__name__}; return one Commit or Output, of this copy of ticketrail_client"
            )
        unchecked.extend(_parts(value))


async def _result_of(job: Job, future: concurrent.futures.Future[Any]) -> Any:
    try:
        return await asyncio.wrap_future(future)
    except asyncio.CancelledError:
        # Work that has begun in an executor cannot be cancelled.
        if job.is_counted and not future.cancel():
            job.executor_calls = ()
            return await asyncio.wrap_future(future)
        raise


async def _resolve(job: Job, value: Any) -> Any:
    try:
        while _is_pending(value):
            value = await (_result_of(job, value) if isinstance(value, concurrent.futures.Future) else value)
        return value
    finally:
        if job.executor_calls:
            await _executors.wait_for_abandoned(job.executor_calls)


async def _resolve_for_thread(job: Job, value: Any) -> Any:
    async with _isolation.orm_scope(job):
        with contextlib.nullcontext() if job.caller_loop is None else cancelling_task(job):
            return await _resolve(job, value)


def after_work(code: str, text: str, *, in_saga: bool) -> TaskError:
    """The failure of a handler whose work is done, but whose result cannot be sent. It does not run again.

    A step that is rejected would count as one without an effect, so it waits for an operator or for its deadline.
    """
    return RetryError(code, text, delay=_UNTIL_AN_OPERATOR) if in_saga else PermanentError(code, text)


def _verdict_in(error: BaseException, job: Job) -> TaskError | None:
    return _causes.verdict_in(error, functools.partial(after_work, "COMMIT", in_saga=job.delivery.HasField("saga")))


def _encode(job: Job, name: str, returned: object) -> Result:
    """The result of what a handler or a hook has returned."""
    if returned is None:
        return b"", None
    if not isinstance(returned, Output):
        returned = Output(None, returned) if isinstance(returned, Commit) else Output(returned)
    if isinstance(returned.value, Exception):
        raise returned.value
    in_saga = job.delivery.HasField("saga")
    try:
        _require_data(returned.value)
        output = _bodies.encode_output(returned.value, job.codec)
    except Exception as error:
        raise after_work("OUTPUT", f"the output of {name} cannot be sent: {error}", in_saga=in_saga) from None
    if len(output) > OUTPUT_BYTES:
        text = f"expected an output of at most {OUTPUT_BYTES} bytes, but the handler gave {len(output)}"
        raise after_work("OUTPUT", text, in_saga=in_saga)
    if not returned.commit:
        return output, None
    try:
        with Sends(job.namespace, job.codec, job.hooks, "ack").commit(returned.commit) as commit:
            return output, commit
    except Exception as error:
        raise after_work("COMMIT", f"the commit of {name} cannot be sent: {error}", in_saga=in_saga) from None


class Function:
    """A user's function that takes the first one or more of `offered`, and at least `least`."""

    # Whether its transaction is that of its thread, so that a coroutine would run outside it.
    is_bound_to_thread = False

    def __init__(self, function: Callable[..., Any], offered: tuple[str, ...], least: int = 1) -> None:
        self._function = function
        self.name = getattr(function, "__qualname__", type(function).__name__)
        self.is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"expected a handler that returns, but {self.name} yields")
        # Annotations may name types that are imported for the type checker alone.
        self._signature = inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
        for count in range(len(offered), least - 1, -1):
            try:
                self._signature.bind(*offered[:count])
            except TypeError:
                continue
            self._count = count
            return
        raise TypeError(f"expected a handler that takes ({', '.join(offered)}), but got {self.name}{self._signature}")

    async def call(self, job: Job, *arguments: object) -> Any:
        if job.stop_requested:
            raise RetryError("STOPPED", "the handler was told to stop before it began")
        try:
            returned = await self._call_async(job, arguments) if self.is_async else await self._call_blocking(job, arguments)
            output = returned.value if isinstance(returned, Output) else returned
            if isinstance(output, Exception):
                raise output
            if job.stop_requested:
                # It may have returned early. This comes before an inbox records anything.
                raise RetryError("STOPPED", "the handler was told to stop")
            return returned
        except Exception as error:
            verdict = _verdict_in(error, job)
            if verdict is None or verdict is error:
                raise
        raise verdict

    async def _call_blocking(self, job: Job, arguments: tuple[object, ...]) -> Any:
        returned = self._function(*arguments[: self._count])
        # A decorator can hide that a handler is `async def`.
        if not _is_pending(returned):
            return returned
        if self.is_bound_to_thread:
            if inspect.iscoroutine(returned):
                returned.close()
            raise TypeError(f"expected {self.name} to work in its transaction, but it returned a {type(returned).__name__}")
        if asyncio._get_running_loop() is not None:
            return await _resolve(job, returned)
        if job.caller_loop is None:
            return asyncio.run(_resolve_for_thread(job, returned))
        return asyncio.run_coroutine_threadsafe(_resolve_for_thread(job, returned), job.caller_loop).result()

    async def _call_async(self, job: Job, arguments: tuple[object, ...]) -> Any:
        with cancelling_task(job):
            return await _resolve(job, self._function(*arguments[: self._count]))


class Handler(Function):
    """A function whose first argument is the decoded body."""

    def __init__(
        self, function: Callable[..., Any], offered: tuple[str, ...], least: int = 1, *, codec: _bodies.Codec | None = None
    ) -> None:
        super().__init__(function, offered, least)
        annotation = next(iter(self._signature.parameters.values())).annotation
        inner = inspect.unwrap(function)
        while isinstance(inner, functools.partial):
            inner = inspect.unwrap(inner.func)
        names = getattr(inner if inspect.isroutine(inner) else type(inner).__call__, "__globals__", {})
        # Only this annotation must be resolved.
        holder = types.SimpleNamespace(__annotations__={"body": Any if annotation is inspect.Parameter.empty else annotation})
        try:
            self._decode = _bodies.decoder(typing.get_type_hints(holder, names)["body"], codec)
        except NameError as error:
            raise TypeError(f"expected the body's type in the module of {self.name} at run time, but {error}") from None

    async def handle(self, job: Job, *more: object) -> Result:
        message = job.delivery.message
        try:
            body = self._decode(message.body, message.content_type)
        except Exception as error:
            problem = f"it is not JSON: {error}" if type(error).__name__ == "JSONDecodeError" else error
            raise PermanentError("DECODE", f"expected a body that {self.name} can take, but {problem}") from None
        return _encode(job, self.name, await self.call(job, body, *more))

    def require_blocking(self) -> None:
        if self.is_async:
            raise TypeError(f"expected a `def` handler, but {self.name} is `async def`; use AsyncClient")


def failure(error: TaskError, stack_trace: str = "") -> _pb.Settlement:
    code, text = cut(error.code, 256), cut(_causes.text_of(error), 512)
    if isinstance(error, PermanentError):
        no_effect = isinstance(error, NoEffectError)
        return _pb.Settlement(reject=_pb.Reject(code=code, text=text, no_effect=no_effect, stack_trace=stack_trace))
    seconds = getattr(error, "delay", None)
    delay = None if seconds is None else _time.to_wire(seconds)
    if isinstance(error, DependencyUnavailableError):
        return _pb.Settlement(unavailable=_pb.Unavailable(dependency=error.dependency, code=code, text=text, delay=delay))
    return _pb.Settlement(retry=_pb.Retry(code=code, text=text, delay=delay, stack_trace=stack_trace))


def log_failure(job: Job, level: int, problem: object, *, with_stack: bool = False) -> None:
    """The ids that lead to the message, its saga and its trace are in the text, and are attributes of the record."""
    message = job.delivery.message
    trace_id = "".join(message.headers.get("traceparent", "").split("-")[1:2])
    given = {"message_id": message.id, "saga_id": job.delivery.saga.saga.id, "trace_id": trace_id}
    ids = {name: value for name, value in given.items() if value}
    fields = " ".join(f"{name}={value}" for name, value in ids.items())
    log.log(level, "message %s of %s: %s (%s)", message.id, message.queue, problem, fields, exc_info=with_stack, extra=ids)


async def judge(route: Route, job: Job) -> Verdict:
    # The failure is logged in the job's scope, so that an error reporter has that job's user and tags.
    with _isolation.error_scope():
        return await _judge(route, job)


async def _hooked(route: Route, job: Job) -> Result:
    hooks = _HOOKS_OF_CHECKS if job.delivery.saga.check else job.hooks
    try:
        return await hooks.handle(Task(job), functools.partial(route.work, job), functools.partial(_encode, job, "a hook"))
    except Exception as error:
        # A hook may wrap a verdict, as a handler may.
        verdict = _verdict_in(error, job)
        if verdict is None or verdict is error:
            raise
    raise verdict


async def _judge(route: Route, job: Job) -> Verdict:
    try:
        output, commit = await _hooked(route, job)
        return _pb.Settlement(ack=_pb.Ack(output=output)), commit
    except TaskError as error:
        # The SDK's own failures would otherwise show only in the message's history.
        ours = error.code in _SDK_FAILURE_CODES or isinstance(error, DependencyUnavailableError)
        log_failure(job, logging.WARNING if ours else logging.INFO, f"{error.code or 'held'}: {_causes.text_of(error)}")
        return failure(error, _stack_trace.of_error(error)), None
    except BaseException as error:
        # These are meant for the caller's loop. A SystemExit is the handler's own: released, its message would never die.
        if route.is_async and isinstance(error, KeyboardInterrupt | GeneratorExit | asyncio.CancelledError):
            raise
        if not job.stop_requested:
            log_failure(job, logging.ERROR, "the handler failed", with_stack=True)
        return failure(RetryError(_causes.code_of(error), _causes.text_of(error)), _stack_trace.of_error(error)), None
