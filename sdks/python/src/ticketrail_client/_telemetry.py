"""The hook that makes OpenTelemetry's messaging spans and metrics. It is imported only if OpenTelemetry is installed."""

import contextlib
from collections.abc import Iterator
from time import monotonic
from typing import Any

from opentelemetry import metrics, trace

from . import _causes, _trace
from ._errors import RefusedError, TaskError, UnavailableError, UnknownOutcomeError
from ._hooks import Hook, Outgoing
lazy from ._task import Task

_SCOPE = "ticketrail-client"
# The buckets that the semantic conventions advise, in seconds.
_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)
Attributes = dict[str, Any]

# These follow the providers that a program sets later.
_tracer = trace.get_tracer(_SCOPE)
_meter = metrics.get_meter(_SCOPE)


def _histogram(name: str) -> metrics.Histogram:
    try:
        return _meter.create_histogram(name, unit="s", explicit_bucket_boundaries_advisory=_BUCKETS)
    except TypeError:
        # That keyword came with version 1.30.
        return _meter.create_histogram(name, unit="s")


_sent = _meter.create_counter("messaging.client.sent.messages", unit="{message}")
_consumed = _meter.create_counter("messaging.client.consumed.messages", unit="{message}")
_operation_duration = _histogram("messaging.client.operation.duration")
_process_duration = _histogram("messaging.process.duration")


def _attributes(kind: str, name: str, destination: str) -> Attributes:
    shared = {"messaging.system": "ticketrail", "messaging.operation.type": kind, "messaging.operation.name": name}
    return {**shared, "messaging.destination.name": destination} if destination else shared


def _span(name: str, kind: trace.SpanKind, attributes: Attributes) -> contextlib.AbstractContextManager[trace.Span]:
    if isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider | trace.NoOpTracerProvider):
        # The current span stays, so that a trace goes on through a program that records none.
        return contextlib.nullcontext(trace.INVALID_SPAN)
    return _tracer.start_as_current_span(name, kind=kind, attributes=attributes)


def _code_of_call(error: BaseException) -> str:
    if isinstance(error, UnavailableError):
        return "UNAVAILABLE"
    if isinstance(error, UnknownOutcomeError):
        return "UNKNOWN_OUTCOME"
    return error.reason if isinstance(error, RefusedError) and error.reason else type(error).__name__


def _code_of_handler(error: BaseException) -> str:
    return error.code or "UNAVAILABLE" if isinstance(error, TaskError) else _causes.code_of(error)


class Telemetry(Hook):
    def send(self, outgoing: Outgoing) -> Iterator[None]:
        if outgoing.via == "ack" or outgoing.count == 0:
            yield
            return
        attributes = _attributes("send", outgoing.operation, outgoing.destination)
        of_span = dict(attributes)
        if outgoing.count > 1:
            of_span["messaging.batch.message_count"] = outgoing.count
        if outgoing.via == "outbox":
            of_span["ticketrail.outbox"] = True
        began = monotonic()
        with _span(f"{outgoing.operation} {outgoing.destination}".rstrip(), trace.SpanKind.PRODUCER, of_span) as span:
            try:
                yield
            except BaseException as error:
                span.set_attribute("error.type", attributes.setdefault("error.type", _code_of_call(error)))
                raise
            finally:
                _sent.add(outgoing.count, attributes)
                _operation_duration.record(monotonic() - began, attributes)

    def handle(self, task: Task) -> Iterator[None]:
        delivery, queue = task._delivery, task.queue
        attributes = _attributes("process", "process", queue)
        of_span = {**attributes, "messaging.message.id": task.id}
        if delivery.HasField("saga"):
            of_span["ticketrail.saga.definition"] = delivery.saga.saga.definition
            of_span["ticketrail.saga.id"] = delivery.saga.saga.id
            of_span["ticketrail.saga.step"] = delivery.saga.step
        headers, began = delivery.message.headers, monotonic()
        parent = _trace.continued(headers) if "traceparent" in headers else contextlib.nullcontext()
        with parent, _span(f"process {queue}", trace.SpanKind.CONSUMER, of_span) as span:
            _consumed.add(1, dict(attributes))
            try:
                yield
            except BaseException as error:
                span.set_attribute("error.type", attributes.setdefault("error.type", _code_of_handler(error)))
                raise
            finally:
                _process_duration.record(monotonic() - began, attributes)
