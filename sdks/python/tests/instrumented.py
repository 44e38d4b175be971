"""Makes calls with OpenTelemetry set up, and prints their spans and metrics. Usage: instrumented.py QUEUE"""

import contextlib
import json
import sys
import threading
from types import SimpleNamespace

from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from ticketrail_client import Client, Commit, PermanentError, RefusedError

name, client, both = sys.argv[1], Client(), threading.Barrier(3)
exporter, reader, provider = InMemorySpanExporter(), InMemoryMetricReader(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
metrics.set_meter_provider(MeterProvider([reader]))


def handle(cents: int) -> Commit:
    both.wait(30)
    if cents == 0:
        raise PermanentError("NO_PRICE")
    return Commit().enqueue(f"{name}.next", cents)


with trace.get_tracer("shop").start_as_current_span("checkout"):
    client.queue(name).send(300)
    client.commit(Commit().enqueue(name, 0))
    client.outbox(SimpleNamespace(insert_outbox_row=lambda row: None)).saga("order").start("o-1", {})
    with contextlib.suppress(RefusedError):
        client.topic(name).publish(1)
with client.queue(name).worker(handle):
    both.wait(30)

spans = {span.context.span_id: span for span in exporter.get_finished_spans()}
seen = [
    [span.name, span.kind.name, spans[span.parent.span_id].name, *map(span.attributes.get, ("error.type", "ticketrail.outbox"))]
    for span in spans.values()
    if span.parent
]
measured = {
    metric.name: sorted(
        [
            each.attributes["messaging.operation.name"],
            each.attributes.get("error.type", ""),
            getattr(each, "value", None) or each.count,
        ]
        for each in metric.data.data_points
    )
    for scope in reader.get_metrics_data().resource_metrics[0].scope_metrics
    if scope.scope.name == "ticketrail-client"
    for metric in scope.metrics
}
print(json.dumps({"spans": sorted(seen, key=lambda span: span[:3]), "metrics": measured}))
