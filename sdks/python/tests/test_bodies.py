# The annotations in this file must be strings, as they are in a program with this import.
from __future__ import annotations

import enum
import functools
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import Literal, NotRequired, TypedDict
from uuid import UUID

import pydantic
import pytest

from ticketrail_client import _bodies
from ticketrail_client.testing import run_handler


class Size(enum.Enum):
    SMALL = "s"


@dataclass
class Line:
    item: str
    count: int = 1
    parts: list[Line] = field(default_factory=list)


class Address(TypedDict):
    city: str
    floor: NotRequired[int]


class Card(pydantic.BaseModel):
    last_four: str = pydantic.Field(alias="lastFour")


@dataclass
class Order:
    id: UUID
    lines: list[Line]
    total: Decimal
    at: datetime
    size: Size
    kind: Literal["pickup", "delivery"]
    address: Address | None
    card: Card
    position: tuple[float, float]
    tags: set[str]
    stock: dict[int, bool]


ORDER = Order(
    UUID(int=7),
    [Line("tea", 2, [Line("milk")])],
    Decimal("2.50"),
    datetime(2026, 1, 2, tzinfo=UTC),
    Size.SMALL,
    "pickup",
    {"city": "Köln"},
    Card(lastFour="4242"),
    (1.5, 2.0),
    {"b", "a"},
    {3: True},
)


def test_a_value_comes_back_as_it_was_sent():
    assert _bodies.decoder(Order)(*_bodies.encode(ORDER)) == ORDER


@pytest.mark.parametrize(
    ("kind", "body", "content_type", "expected"),
    [
        (str, b'"tea"', "application/json", "tea"),
        (str, b'"tea"', "text/plain", '"tea"'),
        (str, b"espresso", "", "espresso"),
        (str, b'{"a": 1}', "application/json", '{"a": 1}'),
        (bytes, b"\xff", "", b"\xff"),
        (dict, b'{"a": [1]}', "", {"a": [1]}),
        (Line, b'{"item": "tea", "new": 1}', "", Line("tea")),
        (datetime, b'"2026-01-02T00:00:00Z"', "", ORDER.at),
        (datetime, b'"2026-01-02Z"', "", ORDER.at.replace(tzinfo=None)),
        (datetime, b'"2026-01-02T00:00:00.123456789Z"', "", ORDER.at.replace(microsecond=123_456)),
        (datetime, b'"2026-01-02T00:00:00.5Z"', "", ORDER.at.replace(microsecond=500_000)),
    ],
)
def test_decoding(kind, body, content_type, expected):
    assert _bodies.decoder(kind)(body, content_type) == expected


def takes_line(line: Line): ...
def takes_address(address: Address): ...
def takes_card(card: Card): ...
def takes_dict(anything: dict): ...
def takes_text(text: str): ...


@pytest.mark.parametrize(
    ("handler", "body", "says"),
    [
        (takes_line, b'{"item": ', "it is not JSON"),
        (takes_line, {}, "$.item is missing"),
        (takes_line, {"item": "tea", "count": True}, "$.count is a boolean, not an integer"),
        (takes_line, {"item": "tea", "parts": [{"item": 3}]}, "$.parts[0].item is an integer, not a string"),
        (functools.partial(takes_line), [], "$ is a list, not an object"),
        (takes_address, {"city": "Bonn", "floor": "3"}, "$.floor is a string"),
        (takes_card, {"lastFour": 4242}, "lastFour"),
        (takes_dict, None, "$ is null"),
        (takes_text, b"\xff", "utf-8"),
    ],
)
def test_a_body_that_does_not_fit_is_rejected(handler, body, says):
    handled = run_handler(handler, body)
    assert (handled.verdict, handled.code) == ("permanent", "DECODE")
    assert says in handled.text


def test_a_handler_that_cannot_work_is_refused_at_once():
    def takes_complex(number: complex): ...

    with pytest.raises(TypeError, match="a type that a body can be decoded as"):
        run_handler(takes_complex, 1)
    with pytest.raises(TypeError, match=r"takes \(body, task\)"):
        run_handler(lambda: None, 1)
