"""The rows of the outbox. Each is made within the send hooks, and the body of its `with` writes it."""

import contextlib
from collections.abc import Iterator
from typing import NamedTuple

from . import _limits, _pb
from ._changes import EventOptions, MessageOptions, StartOptions
from ._core import Core
from ._sends import Sends


class OutboxRow(NamedTuple):
    """A row of `ticketrail_outbox`. The fields are its columns; an adapter also sets `created_at` to `clock_timestamp()`."""

    queue: str
    aggregate: str | None
    type: str
    body_bytes: bytes


class Rows:
    def __init__(self, core: Core, max_body_bytes: int) -> None:
        self._namespace, self._max_body_bytes = core.namespace, max_body_bytes
        self._sends = Sends(core.namespace, core.codec, core.hooks, "outbox")

    def _row(self, destination: str, aggregate: str, operation: str, change: _pb.CommitRequest) -> OutboxRow:
        change.namespace = self._namespace
        return OutboxRow(destination, aggregate or None, operation, change.SerializeToString(deterministic=True))

    def _of_saga(self, key: _pb.SagaKey, operation: str, part: _pb.SagaPart) -> OutboxRow:
        return self._row(f"@saga {key.definition}", key.id, operation, _pb.CommitRequest(saga=[part]))

    @contextlib.contextmanager
    def send(self, queue: str, body: object, options: MessageOptions) -> Iterator[OutboxRow]:
        with self._sends.message(queue, body, options) as message:
            _limits.message(queue, message, self._max_body_bytes)
            change = _pb.CommitRequest(enqueue=[_pb.Enqueue(queue=queue, message=message)])
            yield self._row(f"@queue {queue}", message.group, "send", change)

    @contextlib.contextmanager
    def publish(self, topic: str, body: object, options: EventOptions) -> Iterator[OutboxRow]:
        with self._sends.event(topic, body, options) as event:
            _limits.event(topic, event, self._max_body_bytes)
            change = _pb.CommitRequest(publish=[_pb.Publish(topic=topic, event=event)])
            yield self._row(f"@topic {topic}", event.aggregate_id, "publish", change)

    @contextlib.contextmanager
    def start(self, definition: str, id: str, input: object, options: StartOptions) -> Iterator[OutboxRow]:
        with self._sends.start(definition, id, input, options) as request:
            _limits.start(request)
            yield self._of_saga(request.saga, "start", _pb.SagaPart(start=request))

    @contextlib.contextmanager
    def signal(self, definition: str, id: str, step: str, output: object) -> Iterator[OutboxRow]:
        with self._sends.signal(definition, id, step, output) as request:
            _limits.signal(request)
            yield self._of_saga(request.saga, "signal", _pb.SagaPart(complete=request))

    @contextlib.contextmanager
    def signal_failure(self, definition: str, id: str, step: str, code: str, text: str) -> Iterator[OutboxRow]:
        with self._sends.signal_failure(definition, id, step, code, text) as request:
            _limits.signal(request)
            yield self._of_saga(request.saga, "signal", _pb.SagaPart(complete=request))

    @contextlib.contextmanager
    def cancel(self, definition: str, id: str, reason: str) -> Iterator[OutboxRow]:
        with self._sends.cancel(definition, id, reason) as request:
            _limits.cancel(request)
            yield self._of_saga(request.saga, "cancel", _pb.SagaPart(cancel=request))
