"""The server's limits, so that a row which exceeds one fails in the caller's transaction and not in the relay.

Priorities, attempts, delays and backoffs are checked when a change is encoded.
"""

import re
import time
from collections.abc import Mapping

from . import _pb, _time
from ._errors import RefusedError

BODY = 1 << 20
_OUTPUT = 64 << 10
_HEADERS = 16 << 10
_TEXT = 512
_FIELD = 256
_ID = 200
_TAGS = 64
_SEARCH_KEYS = 3
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_NAME = re.compile(r"(?!\.)[A-Za-z0-9._/:-]{1,200}(?<!\.)")


def _refused(field: str, expected: str, got: object) -> RefusedError:
    return RefusedError(f"{field}: expected {expected}, but got {got!r}", reason="INVALID", metadata={"field": field})


def _sizes(most: int, **fields: str | bytes) -> None:
    for field, value in fields.items():
        if (size := len(value.encode() if isinstance(value, str) else value)) > most:
            raise _refused(field, f"at most {most} bytes", size)


def _ids(least: int, most: int, **fields: str) -> None:
    _sizes(most, **fields)
    for field, id in fields.items():
        if len(id) < least or _CONTROL.search(id):
            raise _refused(field, f"{least} to {most} bytes without control characters", id)


def _name(field: str, name: str) -> None:
    if not _NAME.fullmatch(name):
        raise _refused(field, "1 to 200 of A-Z a-z 0-9 . _ - / : with no dot at either end", name)


def _headers(headers: Mapping[str, str]) -> None:
    if "" in headers:
        raise _refused("headers", "a name for each", "")
    _sizes(_HEADERS, headers="".join(name + value for name, value in headers.items()))


def _tags(tags: Mapping[str, str]) -> None:
    if len(tags) > _TAGS:
        raise _refused("tags", f"at most {_TAGS}", len(tags))
    if "" in tags:
        raise _refused("tags", "a key for each", "")
    for text in (*tags.keys(), *tags.values()):
        _sizes(_FIELD, tags=text)


def _saga(key: _pb.SagaKey) -> None:
    _name("definition", key.definition)
    _ids(1, _ID, id=key.id)


def message(queue: str, new: _pb.NewMessage, body_bytes: int) -> None:
    _name("queue", queue)
    _sizes(body_bytes, body=new.body)
    _sizes(_FIELD, content_type=new.content_type, type=new.type)
    _ids(0, _FIELD, group=new.group, dedup_id=new.dedup_id)
    if new.HasField("available_at") and new.available_at.seconds - time.time() > _time.LONGEST_DELAY:
        raise _refused("available_at", "a time at most 366 days ahead", _time.from_timestamp(new.available_at).isoformat())
    _headers(new.headers)


def event(topic: str, new: _pb.NewEvent, body_bytes: int) -> None:
    _name("topic", topic)
    _sizes(body_bytes, body=new.body)
    _sizes(_FIELD, content_type=new.content_type, type=new.type)
    _ids(0, _FIELD, event_id=new.event_id, aggregate_id=new.aggregate_id)
    _tags(new.tags)
    _headers(new.headers)


def start(request: _pb.StartSagaRequest) -> None:
    _saga(request.saga)
    _sizes(BODY, input=request.input)
    _sizes(_FIELD, content_type=request.content_type)
    if len(request.search_keys) > _SEARCH_KEYS:
        raise _refused("search_keys", f"at most {_SEARCH_KEYS}", len(request.search_keys))
    for key in request.search_keys:
        _ids(1, _FIELD, search_keys=key)
    if request.HasField("deadline"):
        deadline = _time.from_timestamp(request.deadline)
        if not 0 < deadline.timestamp() - time.time() <= _time.LONGEST_DELAY:
            raise _refused("deadline", "a time within the next 366 days", deadline.isoformat())
    _headers(request.headers)


def signal(request: _pb.CompleteStepRequest) -> None:
    _saga(request.saga)
    _sizes(_OUTPUT, output=request.output)
    _sizes(_FIELD, code=request.failure.code)
    _sizes(_TEXT, text=request.failure.text)


def cancel(request: _pb.CancelSagaRequest) -> None:
    _saga(request.saga)
    _sizes(_TEXT, reason=request.reason)
