"""Finds the calls that a job awaits in executors, as with `asyncio.to_thread`. They go on when the job is cancelled.

asyncio has no public way to them. This only reads its private attributes, and finds nothing if they are missing.
"""

import asyncio
import concurrent.futures
import contextvars
import inspect
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

# Marks a job's task, and so the tasks and callbacks that it creates.
lease_token: contextvars.ContextVar[object] = contextvars.ContextVar("ticketrail_lease_token")


class ExecutorCall(NamedTuple):
    awaited: asyncio.Future[Any]
    work: concurrent.futures.Future[Any]


def _calls_behind(awaited: Any, token: object) -> Iterator[ExecutorCall]:
    for gathered in getattr(awaited, "_children", ()):
        yield from _calls_behind(gathered, token)
    for callback, context in getattr(awaited, "_callbacks", None) or ():
        if inspect.isfunction(callback) and callback.__module__ == "asyncio.futures" and context.get(lease_token) is token:
            for cell in callback.__closure__ or ():
                if isinstance(cell.cell_contents, concurrent.futures.Future):
                    yield ExecutorCall(awaited, cell.cell_contents)


def calls_of(token: object) -> list[ExecutorCall]:
    return [call for task in asyncio.all_tasks() for call in _calls_behind(getattr(task, "_fut_waiter", None), token)]


async def wait_for_abandoned(calls: Iterable[ExecutorCall]) -> None:
    """A call that was not cancelled belongs to a background task, and may never end."""
    running = [asyncio.wrap_future(call.work) for call in calls if call.awaited.cancelled() and call.work.running()]
    await asyncio.gather(*running, return_exceptions=True)
