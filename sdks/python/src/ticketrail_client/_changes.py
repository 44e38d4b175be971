"""What is sent: messages, events, changes of sagas, and commits of them. All are encoded on the caller's thread."""

import copy
import functools
from collections.abc import Callable, Mapping, MutableMapping, Sequence
from datetime import datetime, timedelta
from typing import TypedDict, Unpack

from . import _bodies, _causes, _pb, _texts, _time, _trace
from ._bodies import Codec
from ._settings import check_keywords

_LONGEST_BACKOFF = 86_400


class MessageOptions(TypedDict, total=False):
    """The keywords of a message. Times are seconds or a timedelta."""

    delay: float | timedelta | None
    """How long until the message becomes ready."""
    available_at: datetime | None
    """When it becomes ready, in place of a delay. It needs a time zone, and a past time means now."""
    ttl: float | timedelta | None
    """It expires this long after it first becomes ready, 1 ms to 366 days. Default: the queue's."""
    group: str | None
    """The messages of a group are delivered one at a time, in order."""
    dedup_id: str | None
    """While the queue remembers this id, another message with it is not added."""
    priority: int | None
    """0 to 9; 9 is the highest. Default: 4."""
    headers: Mapping[str, str] | None
    """Passed on to the handler. The current span is added as `traceparent`."""
    type: str | None
    """The message's type, such as `order.placed`."""
    content_type: str | None
    """Default: none for bytes, and `application/json` for any other body."""
    max_attempts: int | None
    """It is dead-lettered after this many failures, 1 to 100; 0: no limit. Default: the queue's."""
    backoff_base: float | timedelta | None
    """The base of its backoff, 1 ms to 1 day. Default: the queue's."""
    backoff_cap: float | timedelta | None
    """Its longest backoff, from the base up to 1 day. Default: the queue's."""


class EventOptions(TypedDict, total=False):
    """The keywords of an event."""

    type: str | None
    """The event's type, which subscriptions can filter by."""
    id: str | None
    """While the topic remembers this id, another event with it is not published."""
    aggregate_id: str | None
    """What the event is about. The events of one aggregate are delivered in order."""
    version: int | None
    """The version of the aggregate after this event."""
    tags: Mapping[str, str] | None
    """Tags, which subscriptions can filter by."""
    headers: Mapping[str, str] | None
    """Passed on to the handlers. The current span is added as `traceparent`."""
    content_type: str | None
    """Default: none for bytes, and `application/json` for any other body."""


class StartOptions(TypedDict, total=False):
    """The keywords of a saga's start."""

    headers: Mapping[str, str] | None
    """Headers for every message of the saga. The current span is added as `traceparent`."""
    priority: int | None
    """The priority of its messages, 0 to 9. Default: 4."""
    search_keys: Sequence[str] | None
    """Up to three keys by which the saga can be found."""
    deadline: datetime | None
    """The saga is undone unless it has ended by then, in place of its definition's deadline. It needs a time zone."""


def _priority(priority: int | None) -> int | None:
    if priority is not None and priority not in range(10):
        raise ValueError(f"expected a priority of 0 to 9, but got {priority!r}")
    return priority


def retry_policy(options: MessageOptions) -> _pb.RetryPolicy | None:
    attempts, base, cap = options.get("max_attempts"), options.get("backoff_base"), options.get("backoff_cap")
    if attempts is None and base is None and cap is None:
        return None
    if attempts is not None and attempts not in range(101):
        raise ValueError(f"expected max_attempts of 0 to 100, but got {attempts!r}")
    least = 0.001 if base is None else _time.seconds("backoff_base", base, 0.001, _LONGEST_BACKOFF)
    return _pb.RetryPolicy(
        max_attempts=attempts,
        backoff_base=None if base is None else _time.to_wire(least),
        backoff_cap=None if cap is None else _time.to_wire(_time.seconds("backoff_cap", cap, least, _LONGEST_BACKOFF)),
    )


def saga_key(definition: str, id: str, namespace: str = "") -> _pb.SagaKey:
    _texts.require(definition=definition, id=id)
    return _pb.SagaKey(namespace=namespace, definition=definition, id=id)


def cut(text: str, size: int) -> str:
    """Cuts between characters."""
    return text.encode(errors="replace")[:size].decode(errors="ignore")


def message(body: object, options: MessageOptions, codec: Codec | None) -> _pb.NewMessage:
    check_keywords(options, MessageOptions)
    _texts.require_in(options)
    data, content_type = _bodies.encode(body, codec)
    delay, available_at, ttl = options.get("delay"), options.get("available_at"), options.get("ttl")
    if delay is not None and available_at is not None:
        raise TypeError("expected either a delay or available_at, but got both")
    return _pb.NewMessage(
        body=data,
        content_type=options.get("content_type") or content_type,
        type=options.get("type"),
        headers=_trace.with_span(options.get("headers")),
        delay=None if delay is None else _time.to_wire(_time.seconds("delay", delay)),
        available_at=_time.to_timestamp("available_at", available_at),
        ttl=None if ttl is None else _time.to_wire(_time.seconds("ttl", ttl, 0.001)),
        group=options.get("group"),
        priority=_priority(options.get("priority")),
        dedup_id=options.get("dedup_id"),
        retry=retry_policy(options),
    )


def event(body: object, options: EventOptions, codec: Codec | None) -> _pb.NewEvent:
    check_keywords(options, EventOptions)
    _texts.require_in(options)
    data, content_type = _bodies.encode(body, codec)
    return _pb.NewEvent(
        body=data,
        content_type=options.get("content_type") or content_type,
        type=options.get("type"),
        tags=options.get("tags"),
        headers=_trace.with_span(options.get("headers")),
        event_id=options.get("id"),
        aggregate_id=options.get("aggregate_id"),
        version=options.get("version"),
    )


def start(key: _pb.SagaKey, input: object, options: StartOptions, codec: Codec | None) -> _pb.StartSagaRequest:
    check_keywords(options, StartOptions)
    _texts.require_in(options)
    data, content_type = _bodies.encode(input, codec)
    return _pb.StartSagaRequest(
        saga=key,
        input=data,
        content_type=content_type,
        search_keys=_texts.search_keys(options.get("search_keys")),
        deadline=_time.to_timestamp("deadline", options.get("deadline")),
        headers=_trace.with_span(options.get("headers")),
        priority=_priority(options.get("priority")),
    )


def signal(key: _pb.SagaKey, step: str, output: object, codec: Codec | None) -> _pb.CompleteStepRequest:
    _texts.require(step=step)
    return _pb.CompleteStepRequest(saga=key, step=step, output=_bodies.encode_output(output, codec))


def signal_failure(key: _pb.SagaKey, step: str, code: str, text: str, *, cuts: bool = True) -> _pb.CompleteStepRequest:
    _texts.require(step=step, code=code, text=text)
    failure = _pb.StepFailure(code=cut(code, 256), text=cut(text, 512)) if cuts else _pb.StepFailure(code=code, text=text)
    return _pb.CompleteStepRequest(saga=key, step=step, failure=failure)


def cancel(key: _pb.SagaKey, reason: str, *, cuts: bool = True) -> _pb.CancelSagaRequest:
    _texts.require(reason=reason)
    return _pb.CancelSagaRequest(saga=key, reason=cut(reason, 512) if cuts else reason)


def headers_of(commit: _pb.CommitRequest) -> list[MutableMapping[str, str]]:
    return [
        *(part.message.headers for part in commit.enqueue),
        *(part.event.headers for part in commit.publish),
        *(part.start.headers for part in commit.saga if part.HasField("start")),
    ]


class Message:
    """A body with its options, for `send_many`."""

    def __init__(self, body: object, **options: Unpack[MessageOptions]) -> None:
        self.body = body
        self.options = options


def _encodes[**P](add: Callable[P, Commit]) -> Callable[P, Commit]:
    @functools.wraps(add)
    def marking(*arguments: P.args, **keywords: P.kwargs) -> Commit:
        try:
            return add(*arguments, **keywords)
        except Exception as error:
            _causes.blame_commit(error)
            raise

    return marking


def _snapshot(value: object) -> object:
    """A commit is encoded later, when the caller may have changed a value to use it for the next change."""
    if isinstance(value, memoryview):
        return bytes(value)
    try:
        return copy.deepcopy(value)
    except Exception:
        # A codec may be able to encode what cannot be copied, such as an object with a lock.
        return value


class Commit:
    """Changes that take effect together or not at all. Give it to `Client.commit`, or return it from a handler.

    Each method adds a change and returns the commit. Its values are copied then, and encoded when the commit is sent: with the
    client's codec, unless you give it another. If a handler's commit has a bad option or a value that cannot be encoded, the
    message fails with the code `COMMIT`, and the handler does not run again.
    """

    def __init__(self, codec: Codec | None = None) -> None:
        self._codec = codec
        # The changes without their values. Each of these lists has one value for each change of its kind.
        self._parts = _pb.CommitRequest()
        self._bodies: list[object] = []
        self._events: list[object] = []
        self._of_sagas: list[object] = []
        # The spans that the caller has named in headers.
        self._named_spans: set[str] = set()

    @_encodes
    def enqueue(self, queue: str, body: object, **options: Unpack[MessageOptions]) -> Commit:
        """Sends a message, as `Queue.send` does."""
        _texts.require(queue=queue)
        self._parts.enqueue.append(_pb.Enqueue(queue=queue, message=message(b"", options, None)))
        self._bodies.append(_snapshot(body))
        return self._note_span(options.get("headers"))

    @_encodes
    def publish(self, topic: str, body: object, **options: Unpack[EventOptions]) -> Commit:
        """Publishes an event, as `Topic.publish` does."""
        _texts.require(topic=topic)
        self._parts.publish.append(_pb.Publish(topic=topic, event=event(b"", options, None)))
        self._events.append(_snapshot(body))
        return self._note_span(options.get("headers"))

    @_encodes
    def start(self, definition: str, id: str, input: object, **options: Unpack[StartOptions]) -> Commit:
        """Starts a saga, as `Saga.start` does."""
        self._add_saga(_pb.SagaPart(start=start(saga_key(definition, id), b"", options, None)), input)
        return self._note_span(options.get("headers"))

    @_encodes
    def signal(self, definition: str, id: str, step: str, output: object = None) -> Commit:
        """Completes a step that no worker has, as `Saga.signal` does."""
        return self._add_saga(_pb.SagaPart(complete=signal(saga_key(definition, id), step, None, None)), output)

    @_encodes
    def signal_failure(self, definition: str, id: str, step: str, code: str, text: str = "") -> Commit:
        """Fails a step that no worker has, as `Saga.signal_failure` does."""
        return self._add_saga(_pb.SagaPart(complete=signal_failure(saga_key(definition, id), step, code, text)))

    @_encodes
    def cancel(self, definition: str, id: str, reason: str = "") -> Commit:
        """Cancels a saga, as `Saga.cancel` does."""
        return self._add_saga(_pb.SagaPart(cancel=cancel(saga_key(definition, id), reason)))

    def _add_saga(self, part: _pb.SagaPart, value: object = None) -> Commit:
        self._parts.saga.append(part)
        self._of_sagas.append(_snapshot(value))
        return self

    def _note_span(self, headers: Mapping[str, str] | None) -> Commit:
        if headers and "traceparent" in headers:
            self._named_spans.add(headers["traceparent"])
        return self

    def _count(self) -> int:
        return len(self._parts.enqueue) + len(self._parts.publish) + len(self._parts.saga)

    def _encode_values(self, request: _pb.CommitRequest, codec: Codec | None) -> None:
        sent: list[_pb.NewMessage | _pb.NewEvent] = [part.message for part in request.enqueue]
        sent += [part.event for part in request.publish]
        for each, body in zip(sent, self._bodies + self._events, strict=True):
            each.body, content_type = _bodies.encode(body, codec)
            each.content_type = each.content_type or content_type
        for part, value in zip(request.saga, self._of_sagas, strict=True):
            if part.HasField("start"):
                part.start.input, part.start.content_type = _bodies.encode(value, codec)
            elif value is not None:
                part.complete.output = _bodies.encode_output(value, codec)

    def _request(self, namespace: str, codec: Codec | None, *, in_current_span: bool = False) -> _pb.CommitRequest:
        request = _pb.CommitRequest(namespace=namespace)
        request.MergeFrom(self._parts)
        self._encode_values(request, codec if self._codec is None else self._codec)
        if in_current_span and (span := _trace.headers()):
            for own in headers_of(request):
                if own.get("traceparent") not in self._named_spans:
                    own.pop("tracestate", None)
                    own.update(span)
        return request
