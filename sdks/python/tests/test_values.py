"""The table of values: each row, through each kind of type, at each place where a payload is read or written."""

import json
import math
import queue
from collections.abc import Callable, Iterator
from dataclasses import dataclass, make_dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, TypedDict

import pydantic
import pytest

from ticketrail_client import Call, Client, Commit, MemoryInbox, RetryError, Task, _bodies
from ticketrail_client.testing import Server, run_handler

LONG = "16.7983193277310924"
AT = datetime(2026, 3, 1, 12, tzinfo=timezone(timedelta(hours=5, minutes=30)))
REFUSED = object()
# Each makes a type whose field `v` has the given type.
MAPPERS: dict[str, Callable[[Any], Any]] = {
    "dict": lambda kind: dict[str, kind],
    "TypedDict": lambda kind: TypedDict("Holder", {"v": kind}),
    "dataclass": lambda kind: make_dataclass("Holder", [("v", kind)]),
    "Pydantic": lambda kind: pydantic.create_model("Holder", v=(kind, ...)),
    "strict-Pydantic": lambda kind: pydantic.create_model("Holder", v=(kind, ...), __config__={"strict": True}),
    "nested-Pydantic": lambda kind: MAPPERS["Pydantic"](kind) | None,
}
# The field's type, its JSON, what is read, and the JSON that is written back.
ROWS = {
    "large-integer": (int, "9007199254740993", 2**53 + 1, "9007199254740993"),
    "large-integer-untyped": (
        Any,
        "123456789012345678901234567890",
        123456789012345678901234567890,
        "123456789012345678901234567890",
    ),
    "long-fraction-untyped": (Any, LONG, float(LONG), repr(float(LONG))),
    "long-fraction-into-float": (float, LONG, float(LONG), repr(float(LONG))),
    "fraction-into-decimal": (Decimal, LONG, Decimal(LONG), f'"{LONG}"'),
    "fraction-into-integer": (int, "19.99", REFUSED, ""),
    "long-fraction-into-integer": (int, "1.0000000000000000001", REFUSED, ""),
    "time-with-a-zone": (datetime, '"2026-03-01T12:00:00+05:30"', AT, '"2026-03-01T12:00:00+05:30"'),
    "order-of-keys": (dict[str, int], '{"z":1,"a":2,"m":3}', {"z": 1, "a": 2, "m": 3}, '{"z":1,"a":2,"m":3}'),
}
each_mapper = pytest.mark.parametrize("mapper", MAPPERS)


def field_of(holder: Any) -> Any:
    return holder["v"] if isinstance(holder, dict) else holder.v


def taking(kind: Any, handler: Callable[..., Any]) -> Callable[..., Any]:
    def typed(body: Any, given: Any) -> Any:
        return handler(body, given)

    typed.__annotations__["body"] = kind
    return typed


@each_mapper
@pytest.mark.parametrize("row", ROWS)
def test_a_round_trip(mapper: str, row: str) -> None:
    kind, text, expected, written = ROWS[row]
    read = []
    handled = run_handler(taking(MAPPERS[mapper](kind), lambda body, _: read.append(body)), f'{{"v":{text}}}'.encode())
    if expected is REFUSED:
        assert (handled.verdict, handled.code, read) == ("permanent", "DECODE", [])
    else:
        assert (field_of(read[0]), type(field_of(read[0]))) == (expected, type(expected))
        assert _bodies.encode(read[0])[0].decode() == f'{{"v":{written}}}'


@each_mapper
def test_an_unread_field_fails_nothing(mapper: str) -> None:
    odd = "[1e999, 1e-99999999999999999999999, 0.12345678901234567890123, 123456789012345678901234567890]"
    kind = dict if mapper == "dict" else MAPPERS[mapper](Decimal)
    handled = run_handler(taking(kind, lambda body, _: float(field_of(body))), f'{{"v":1.5,"odd":{odd}}}'.encode())
    assert (handled.verdict, handled.output) == ("ack", 1.5)


class Private:
    def __init__(self) -> None:
        self._cents = 300


@each_mapper
@pytest.mark.parametrize("value", [math.nan, -math.inf, Private()], ids=["NaN", "infinity", "object"])
def test_what_json_would_change_is_refused(mapper: str, value: object, dead_address: str) -> None:
    kind = MAPPERS[mapper.removeprefix("nested-")](Any)
    holder = {"v": value} if mapper == "dict" else [kind(v=value)] if "nested" in mapper else kind(v=value)
    client = Client(dead_address)
    for write in (
        client.queue("q").send,
        client.topic("t").publish,
        lambda value: client.saga("s").start("1", value),
        lambda value: client.saga("s").signal("1", "a", value),
        lambda value: client.schedule("s").put("@daily", value, queue="q"),
        lambda value: client.commit(Commit().enqueue("q", value)),
    ):
        with pytest.raises((TypeError, ValueError)):
            write(holder)
    assert run_handler(lambda _: holder, 1).code == "OUTPUT"
    progress = run_handler(lambda _, task: task.report_progress(holder), 1)
    assert (progress.verdict, progress.progress) == ("retry", None)


@pytest.mark.parametrize("text", ["NaN", "-Infinity"])
def test_a_decimal_that_is_not_finite_is_a_string_like_any_other(text: str) -> None:
    body, _ = _bodies.encode({"v": Decimal(text)})
    assert body.decode() == f'{{"v":"{text}"}}'
    assert str(_bodies.decoder(MAPPERS["dataclass"](Decimal))(body, "").v) == text
    with pytest.raises(ValueError, match="finite number"):
        _bodies.decoder(MAPPERS["Pydantic"](Decimal))(body, "")


def test_each_field_of_a_model_has_its_own_type() -> None:
    class Line(pydantic.BaseModel):
        net: Decimal = pydantic.Field(alias="netPrice")
        share: float

    class Order(pydantic.BaseModel, strict=True):
        lines: list[Line]
        deep: Decimal = pydantic.Field(validation_alias=pydantic.AliasPath("tax", 0))
        count: int = pydantic.Field(strict=False)
        extra: dict[str, Any]

    @dataclass
    class Mixed:
        order: Order
        extra: dict

    order = '{"lines":[{"netPrice":N,"share":N}],"tax":[N],"count":9007199254740993.0,"extra":{"a":[N]}}'.replace("N", LONG)
    mixed = _bodies.decoder(Mixed)(f'{{"order":{order},"extra":{{"a":[{LONG}]}}}}'.encode(), "")
    for read in (mixed.order, _bodies.decoder(Order)(order.encode(), "")):
        assert (read.lines[0].net, read.deep, read.count) == (Decimal(LONG), Decimal(LONG), 2**53 + 1)
        floats = [read.lines[0].share, read.extra["a"][0], mixed.extra["a"][0]]
        assert [(type(each), each) for each in floats] == [(float, float(LONG))] * 3


@pytest.fixture(scope="module")
def places(server: Server) -> Iterator[Client]:
    each = "{ name: lines, each: input.lines, steps: [{ name: line, queue: values.line }] }"
    steps = f"[{{ name: a, queue: values.a, undo: values.undo }}, {each}, {{ name: end, signal: true }}]"
    server.apply(
        f"{{ queues: {{ values: {{ outcome_retention: 1h }} }}, sagas: {{ values: {{ deadline: 1h, steps: {steps} }} }} }}"
    )
    with server.client() as client:
        yield client


@each_mapper
def test_each_place_reads_and_writes_alike(places: Client, mapper: str) -> None:
    rows = [row for row in ROWS.values() if row[2] is not REFUSED]
    kind = MAPPERS[mapper](tuple[tuple(row[0] for row in rows)])
    sent, written = (f'{{"v":[{",".join(row[column] for row in rows)}]}}' for column in (1, 3))
    read: queue.Queue[tuple[str, Any]] = queue.Queue()

    def handle(body: Any, task: Task) -> Any:
        if task.receive_count == 1:
            read.put(("body", body))
            task.report_progress(body)
            raise RetryError("AGAIN", delay=0)
        read.put(("progress", task.earlier_progress(kind)))
        return body

    with places.queue("values").worker(taking(kind, handle)):
        result: Any = places.queue("values").result(places.queue("values").send(sent.encode()).id)
    read.put(("result", result.output(kind)))

    def line(item: Any, call: Call) -> None:
        read.put(("item", item))
        read.put(("earlier output", call.output("a", kind)))
        sagas.cancel(mapper)

    steps, sagas = places.participant(MemoryInbox()), places.saga("values")
    steps.step("values.a")(lambda _: sent.encode())
    steps.step("values.line")(taking(kind, line))
    steps.undo("values.undo")(lambda _, call: read.put(("own output", call.own_output(kind))))
    with steps:
        sagas.start(mapper, f'{{"lines":[{sent}]}}'.encode())
        saga: Any = sagas.wait(mapper)
    read.put(("output", saga.output("a", kind)))
    found = dict(read.queue)
    assert list(found) == ["body", "progress", "result", "item", "earlier output", "own output", "output"]
    assert {place: _bodies.encode(value)[0].decode() for place, value in found.items()} == dict.fromkeys(found, written)
    assert json.loads(result.raw_output) == json.loads(written)
