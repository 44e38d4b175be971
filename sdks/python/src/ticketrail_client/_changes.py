"""What is sent: messages, events, changes of sagas, and commits of them. All are encoded at once, on the caller's thread."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, ParamSpec, TypedDict

from . import _bodies, _causes, _pb, _time, _trace
from ._bodies import Codec
from ._settings import check_keywords

if TYPE_CHECKING:
    from typing_extensions import Unpack

P = ParamSpec("P")


class MessageOptions(TypedDict, total=False):
    """The keywords of a message. Times are seconds or a timedelta."""

    delay: float | timedelta | None
    """How long until the message becomes ready."""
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


def _priority(priority: int | None) -> int | None:
    if priority is not None and priority not in range(10):
        raise ValueError(f"expected a priority of 0 to 9, but got {priority!r}")
    return priority


def cut(text: str, size: int) -> str:
    """Cuts between characters."""
    return text.encode(errors="replace")[:size].decode(errors="ignore")


def message(body: object, options: MessageOptions, codec: Codec | None) -> _pb.NewMessage:
    check_keywords(options, MessageOptions)
    data, content_type = _bodies.encode(body, codec)
    delay = options.get("delay")
    return _pb.NewMessage(
        body=data,
        content_type=options.get("content_type") or content_type,
        type=options.get("type"),
        headers=_trace.with_span(options.get("headers")),
        delay=None if delay is None else _time.to_wire(_time.seconds("delay", delay)),
        group=options.get("group"),
        priority=_priority(options.get("priority")),
        dedup_id=options.get("dedup_id"),
    )


def event(body: object, options: EventOptions, codec: Codec | None) -> _pb.NewEvent:
    check_keywords(options, EventOptions)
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
    data, content_type = _bodies.encode(input, codec)
    keys = options.get("search_keys")
    return _pb.StartSagaRequest(
        saga=key,
        input=data,
        content_type=content_type,
        search_keys=[keys] if isinstance(keys, str) else keys,
        headers=_trace.with_span(options.get("headers")),
        priority=_priority(options.get("priority")),
    )


def signal(key: _pb.SagaKey, step: str, output: object, codec: Codec | None) -> _pb.CompleteStepRequest:
    return _pb.CompleteStepRequest(saga=key, step=step, output=_bodies.encode_output(output, codec))


def signal_failure(key: _pb.SagaKey, step: str, code: str, text: str) -> _pb.CompleteStepRequest:
    return _pb.CompleteStepRequest(saga=key, step=step, failure=_pb.StepFailure(code=cut(code, 256), text=cut(text, 512)))


def cancel(key: _pb.SagaKey, reason: str) -> _pb.CancelSagaRequest:
    return _pb.CancelSagaRequest(saga=key, reason=cut(reason, 512))


class Message:
    """A body with its options, for `send_many`."""

    def __init__(self, body: object, **options: Unpack[MessageOptions]) -> None:
        self.body = body
        self.options = options


def _encodes(add: Callable[P, Commit]) -> Callable[P, Commit]:
    @functools.wraps(add)
    def marking(*arguments: P.args, **keywords: P.kwargs) -> Commit:
        try:
            return add(*arguments, **keywords)
        except Exception as error:
            _causes.blame_commit(error)
            raise

    return marking


class Commit:
    """Changes that take effect together or not at all. Give it to `Client.commit`, or return it from a handler.

    Each method adds a change and returns the commit. If the client has a codec, give the commit the same.
    A method raises if its change cannot be encoded. If that error leaves a handler, the message fails with the code `COMMIT`,
    and the handler does not run again.
    """

    def __init__(self, codec: Codec | None = None) -> None:
        self._codec = codec
        self._parts = _pb.CommitRequest()

    @_encodes
    def enqueue(self, queue: str, body: object, **options: Unpack[MessageOptions]) -> Commit:
        """Sends a message, as `Queue.send` does."""
        self._parts.enqueue.append(_pb.Enqueue(queue=queue, message=message(body, options, self._codec)))
        return self

    @_encodes
    def publish(self, topic: str, body: object, **options: Unpack[EventOptions]) -> Commit:
        """Publishes an event, as `Topic.publish` does."""
        self._parts.publish.append(_pb.Publish(topic=topic, event=event(body, options, self._codec)))
        return self

    @_encodes
    def start(self, definition: str, id: str, input: object, **options: Unpack[StartOptions]) -> Commit:
        """Starts a saga, as `Saga.start` does."""
        self._parts.saga.append(_pb.SagaPart(start=start(_pb.SagaKey(definition=definition, id=id), input, options, self._codec)))
        return self

    @_encodes
    def signal(self, definition: str, id: str, step: str, output: object = None) -> Commit:
        """Completes a step that no worker has, as `Saga.signal` does."""
        self._parts.saga.append(
            _pb.SagaPart(complete=signal(_pb.SagaKey(definition=definition, id=id), step, output, self._codec))
        )
        return self

    @_encodes
    def signal_failure(self, definition: str, id: str, step: str, code: str, text: str = "") -> Commit:
        """Fails a step that no worker has, as `Saga.signal_failure` does."""
        self._parts.saga.append(
            _pb.SagaPart(complete=signal_failure(_pb.SagaKey(definition=definition, id=id), step, code, text))
        )
        return self

    @_encodes
    def cancel(self, definition: str, id: str, reason: str = "") -> Commit:
        """Cancels a saga, as `Saga.cancel` does."""
        self._parts.saga.append(_pb.SagaPart(cancel=cancel(_pb.SagaKey(definition=definition, id=id), reason)))
        return self

    def _request(self, namespace: str, codec: Codec | None) -> _pb.CommitRequest:
        if codec is not None and self._codec is None:
            raise TypeError("expected Commit(codec), since the client has a codec, but the commit has none")
        request = _pb.CommitRequest(namespace=namespace)
        request.MergeFrom(self._parts)
        return request
