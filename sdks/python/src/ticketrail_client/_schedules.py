"""Schedules: recurring messages, events or sagas."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, TypedDict, Unpack

from . import _bodies, _changes, _io, _pb, _texts, _time
from ._core import Core
from ._settings import check_keywords

_OVERLAPS = {None: 0, "forbid": 1, "allow": 2, "replace": 3}
# The keywords that only some targets have.
_KEYWORDS = {
    "queue": {"type", "headers", "group", "priority", "max_attempts"},
    "topic": {"type", "headers"},
    "saga": {"search_keys"},
}


class ScheduleOptions(TypedDict, total=False):
    """The keywords of a schedule. It needs exactly one of `queue`, `topic` and `saga`."""

    queue: str
    """Each run sends the body to this queue."""
    topic: str
    """Each run publishes the body to this topic."""
    saga: str
    """Each run starts a saga of this definition, with the body as its input."""
    time_zone: str | None
    """The time zone of a cron expression, such as `Europe/Berlin`. Default: UTC."""
    overlap: Literal["forbid", "allow", "replace"] | None
    """What happens if the last run is unfinished. Default: `forbid`, and `allow` for a topic."""
    catch_up: int | None
    """How many missed runs start late. Default: 1."""
    start: datetime | None
    """No run is planned before this time."""
    end: datetime | None
    """No run is planned at or after this time."""
    content_type: str | None
    """Default: none for bytes, and `application/json` for any other body."""
    type: str | None
    """The type of each message or event."""
    headers: Mapping[str, str] | None
    """The headers of each message or event."""
    group: str | None
    """The group of each message."""
    priority: int | None
    """The priority of each message."""
    max_attempts: int | None
    """The attempts of each message."""
    search_keys: Sequence[str] | None
    """Up to two keys by which the sagas can be found."""


@dataclass(frozen=True, kw_only=True)
class ScheduleInfo:
    """A schedule as it is stored."""

    name: str
    """Its name."""
    expression: str
    """When it runs."""
    time_zone: str
    """The time zone of its expression."""
    paused: bool
    """Whether its runs are skipped."""
    next_runs: tuple[datetime, ...]
    """The next planned times: up to five, and in a list up to one."""


@dataclass(frozen=True, kw_only=True)
class Triggered:
    """A run that was started out of turn."""

    id: str
    """The id of its message, its event or its saga."""
    planned_at: datetime
    """Its planned time, which no other run of the schedule has."""


def _settings(core: Core, expression: str, body: object, options: ScheduleOptions) -> _pb.ScheduleSettings:
    check_keywords(options, ScheduleOptions)
    _texts.require(expression=expression)
    _texts.require_in(options)
    given = {name for name, value in options.items() if value is not None}
    if len(targets := given & _KEYWORDS.keys()) != 1:
        raise TypeError(f"expected exactly one of the keywords queue, topic and saga, but got {len(targets)}")
    target = targets.pop()
    if misplaced := given & set().union(*_KEYWORDS.values()) - _KEYWORDS[target]:
        raise TypeError(f"expected keywords that a schedule with a {target} has, but got {min(misplaced)!r}")
    if (overlap := options.get("overlap")) not in _OVERLAPS:
        raise ValueError(f"expected the overlap forbid, allow or replace, but got {overlap!r}")
    settings = _pb.ScheduleSettings(
        expression=expression,
        time_zone=options.get("time_zone"),
        overlap=_OVERLAPS[overlap],
        catch_up=options.get("catch_up"),
        start=_time.to_timestamp("start", options.get("start")),
        end=_time.to_timestamp("end", options.get("end")),
    )
    data, content_type = _bodies.encode(body, core.codec)
    content_type = options.get("content_type") or content_type
    # No span is added: the runs do not belong to the trace that stores the schedule.
    kind, headers = options.get("type"), options.get("headers")
    if target == "queue":
        message = _pb.NewMessage(
            body=data,
            content_type=content_type,
            type=kind,
            headers=headers,
            group=options.get("group"),
            priority=options.get("priority"),
            retry=_changes.retry_policy({"max_attempts": options.get("max_attempts")}),
        )
        settings.enqueue.CopyFrom(_pb.Enqueue(queue=options["queue"], message=message))
    elif target == "topic":
        event = _pb.NewEvent(body=data, content_type=content_type, type=kind, headers=headers)
        settings.publish.CopyFrom(_pb.Publish(topic=options["topic"], event=event))
    else:
        keys = _texts.search_keys(options.get("search_keys"))
        settings.saga.CopyFrom(
            _pb.ScheduledSaga(definition=options["saga"], input=data, content_type=content_type, search_keys=keys)
        )
    return settings


def _info(stored: _pb.ScheduleInfo) -> ScheduleInfo:
    return ScheduleInfo(
        name=stored.name,
        expression=stored.settings.expression,
        time_zone=stored.settings.time_zone or "UTC",
        paused=stored.HasField("pause"),
        next_runs=tuple(map(_time.from_timestamp, stored.next_runs)),
    )


async def list_all(core: Core) -> list[ScheduleInfo]:
    found: list[ScheduleInfo] = []
    request = _pb.ListSchedulesRequest(namespace=core.namespace)
    while True:
        page = await core.call(request)
        found += map(_info, page.schedules)
        if not page.next_page_token:
            return found
        request.page_token = page.next_page_token


class _Calls:
    """The coroutines run on the I/O thread."""

    def __init__(self, core: Core, name: str) -> None:
        _texts.require(name=name)
        self._core, self._namespace, self._name = core, core.namespace, name

    async def put(self, settings: _pb.ScheduleSettings) -> bool:
        request = _pb.PutScheduleRequest(namespace=self._namespace, schedule=self._name, settings=settings)
        return bool((await self._core.call(request)).created)

    async def get(self) -> ScheduleInfo:
        return _info((await self._core.call(_pb.GetScheduleRequest(namespace=self._namespace, schedule=self._name))).schedule)

    async def pause(self, reason: str, until: datetime | None) -> None:
        _texts.require(reason=reason)
        pause = _pb.Pause(reason=reason, until=_time.to_timestamp("until", until))
        await self._core.call(_pb.PauseScheduleRequest(namespace=self._namespace, schedule=self._name, pause=pause))

    async def resume(self) -> None:
        await self._core.call(_pb.ResumeScheduleRequest(namespace=self._namespace, schedule=self._name))

    async def trigger(self) -> Triggered:
        run = await self._core.call(_pb.TriggerScheduleRequest(namespace=self._namespace, schedule=self._name))
        return Triggered(id=run.message_id or run.event_id or run.saga.id, planned_at=_time.from_timestamp(run.planned_at))

    async def delete(self) -> None:
        await self._core.call(_pb.DeleteScheduleRequest(namespace=self._namespace, schedule=self._name))


class Schedule:
    """A schedule, from `Client.schedule`. Unless it exists, all calls but `put` are refused with `SCHEDULE_NOT_FOUND`."""

    def __init__(self, core: Core, name: str) -> None:
        self._core, self._calls = core, _Calls(core, name)
        self.name = name

    def put(self, expression: str, body: object, **options: Unpack[ScheduleOptions]) -> bool:
        """Creates the schedule or replaces its settings, and returns whether it is new. `expression` is cron, or `@every 90s`."""
        return _io.block(self._calls.put(_settings(self._core, expression, body, options)))

    def get(self) -> ScheduleInfo:
        """The schedule, with its next runs."""
        return _io.block(self._calls.get())

    def pause(self, reason: str = "", *, until: datetime | None = None) -> None:
        """Skips its runs until it is resumed, or until that time."""
        _io.block(self._calls.pause(reason, until))

    def resume(self) -> None:
        """Ends a pause."""
        _io.block(self._calls.resume())

    def trigger(self) -> Triggered:
        """Starts a run now. Refused with `RUN_UNFINISHED` if its overlap allows no other."""
        return _io.block(self._calls.trigger())

    def delete(self) -> None:
        """Deletes the schedule. What its runs have started goes on."""
        _io.block(self._calls.delete())


class AsyncSchedule:
    """`Schedule` for asyncio. It comes from `AsyncClient.schedule`."""

    def __init__(self, core: Core, name: str) -> None:
        self._core, self._calls = core, _Calls(core, name)
        self.name = name

    async def put(self, expression: str, body: object, **options: Unpack[ScheduleOptions]) -> bool:
        """Creates the schedule or replaces its settings, and returns whether it is new. `expression` is cron, or `@every 90s`."""
        return await _io.wait(self._calls.put(_settings(self._core, expression, body, options)))

    async def get(self) -> ScheduleInfo:
        """The schedule, with its next runs."""
        return await _io.wait(self._calls.get())

    async def pause(self, reason: str = "", *, until: datetime | None = None) -> None:
        """Skips its runs until it is resumed, or until that time."""
        await _io.wait(self._calls.pause(reason, until))

    async def resume(self) -> None:
        """Ends a pause."""
        await _io.wait(self._calls.resume())

    async def trigger(self) -> Triggered:
        """Starts a run now. Refused with `RUN_UNFINISHED` if its overlap allows no other."""
        return await _io.wait(self._calls.trigger())

    async def delete(self) -> None:
        """Deletes the schedule. What its runs have started goes on."""
        await _io.wait(self._calls.delete())
