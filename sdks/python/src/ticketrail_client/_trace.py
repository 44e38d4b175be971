"""OpenTelemetry's context, if that is installed: messages carry the current span, and handlers continue it."""

import contextlib
from collections.abc import Iterator, Mapping

try:
    from opentelemetry import context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    INSTALLED = False
else:
    INSTALLED = True
    _w3c = TraceContextTextMapPropagator()


def headers() -> dict[str, str]:
    found: dict[str, str] = {}
    if INSTALLED:
        _w3c.inject(found)
    return found


def with_span(given: Mapping[str, str] | None) -> Mapping[str, str]:
    """A message that names a span keeps it."""
    return given if given and "traceparent" in given else {**(given or {}), **headers()}


@contextlib.contextmanager
def continued(received: Mapping[str, str]) -> Iterator[None]:
    attached = context.attach(_w3c.extract(dict(received), context.get_current()))
    try:
        yield
    finally:
        context.detach(attached)
