"""OpenTelemetry, if it is installed: messages carry the current span, and handlers continue it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping

from . import _pb
from ._errors import TaskError

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    _installed = False
else:
    _installed = True
    _w3c = TraceContextTextMapPropagator()
    _tracer = trace.get_tracer("ticketrail-client")

_NOTHING = contextlib.nullcontext()


def headers() -> dict[str, str]:
    found: dict[str, str] = {}
    if _installed:
        _w3c.inject(found)
    return found


def with_span(given: Mapping[str, str] | None) -> Mapping[str, str]:
    """A message that names a span keeps it."""
    return given if given and "traceparent" in given else {**(given or {}), **headers()}


def process(delivery: _pb.Delivery) -> contextlib.AbstractContextManager[None]:
    if not _installed:
        return _NOTHING
    recording = not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider | trace.NoOpTracerProvider)
    return _span(delivery, recording) if recording or "traceparent" in delivery.message.headers else _NOTHING


@contextlib.contextmanager
def _span(delivery: _pb.Delivery, recording: bool) -> Iterator[None]:
    message = delivery.message
    attached = context.attach(_w3c.extract(dict(message.headers), context.get_current()))
    try:
        if not recording:
            # What the handler sends still belongs to the sender's trace.
            yield
            return
        attributes = {
            "messaging.system": "ticketrail",
            "messaging.operation.type": "process",
            "messaging.operation.name": "process",
            "messaging.destination.name": message.queue,
            "messaging.message.id": message.id,
        }
        if delivery.HasField("saga"):
            attributes["ticketrail.saga.definition"] = delivery.saga.saga.definition
            attributes["ticketrail.saga.id"] = delivery.saga.saga.id
            attributes["ticketrail.saga.step"] = delivery.saga.step
        with _tracer.start_as_current_span(
            f"process {message.queue}", kind=trace.SpanKind.CONSUMER, attributes=attributes
        ) as span:
            try:
                yield
            except Exception as error:
                code = error.code or "UNAVAILABLE" if isinstance(error, TaskError) else type(error).__name__
                span.set_attribute("error.type", code)
                raise
    finally:
        context.detach(attached)
