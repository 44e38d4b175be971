"""Annotations that Python evaluates when they are read. Those in test_bodies.py are strings."""

import functools
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pytest

from ticketrail_client.testing import run_handler

if TYPE_CHECKING:
    from fractions import Fraction

    from ticketrail_client import Task


def count(order: Order, task: Task) -> int | Fraction:
    return order.cups


@functools.wraps(count)
def decorated(*arguments: Any) -> Any:
    return count(*arguments)


class Counter:
    def __call__(self, order: Order, task: Task) -> int:
        return order.cups


@dataclass
class Order:
    cups: int
    refill: Order | None = None


@pytest.mark.parametrize(
    "handler",
    [count, decorated, functools.partial(count), Counter(), Counter().__call__],
    ids=["function", "decorated", "partial", "object", "method"],
)
def test_only_the_bodys_type_must_exist_at_run_time(handler: Callable[..., object]) -> None:
    assert run_handler(handler, {"cups": 2, "refill": {"cups": 1}}).output == 2


def test_the_bodys_type_may_be_local() -> None:
    @dataclass
    class Local:
        cups: int

    def handle(orders: list[Local], task: Task) -> int:
        return orders[0].cups

    assert run_handler(handle, [{"cups": 2}]).output == 2


def bare(body: Fraction) -> None: ...
def nested(body: list[Fraction] | None) -> None: ...


@pytest.mark.parametrize("handler", [bare, nested])
def test_a_body_whose_type_is_missing_is_refused_at_once(handler: Callable[..., object]) -> None:
    with pytest.raises(TypeError, match=r"expected the body's type .* 'Fraction' is not defined"):
        run_handler(handler, None)
