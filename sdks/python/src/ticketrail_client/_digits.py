"""The digits of JSON's fractions. A field of a decimal or integer type gets them all, and any other place a plain float."""

import json
import math
from collections.abc import Callable
from decimal import Decimal
from typing import Any


class Fraction(float):
    """A float with the text that it was read from. A handler gets plain floats: some libraries refuse a subclass."""

    text: str

    def __str__(self) -> str:
        # Pydantic makes a Decimal of a float's `str`.
        return self.text


def _fraction(text: str) -> Fraction:
    fraction = Fraction(text)
    fraction.text = text
    return fraction


def parse(body: bytes) -> Any:
    return json.loads(body, parse_float=_fraction)


def exact(fraction: Fraction) -> Decimal:
    try:
        return Decimal(fraction.text)
    except ArithmeticError:
        # Its exponent is too large even for a Decimal.
        return Decimal("NaN")


def rounds_to_other_integer(fraction: Fraction) -> bool:
    return fraction.is_integer() and exact(fraction) != int(fraction)


def other_neighbour(fraction: Fraction) -> float:
    """The exact value lies between its double and this one."""
    is_above = exact(fraction).compare(Decimal(repr(fraction))) == 1
    return math.nextafter(fraction, math.inf if is_above else -math.inf)


def is_printed_double(fraction: Fraction) -> bool:
    """Whether its text is a double of at most 12 digits, printed with more, as by `%.17g`. That is hardly ever chance."""
    printed = Decimal(f"{fraction:.{len(exact(fraction).as_tuple().digits)}g}")
    return exact(fraction) == printed and float(f"{fraction:.12g}") == fraction and not fraction.is_integer()


def without_digits(value: Any, of: Callable[[Fraction], bool] = lambda _: True) -> Any:
    if isinstance(value, dict):
        return {key: without_digits(inner, of) for key, inner in value.items()}
    if isinstance(value, list):
        return [without_digits(inner, of) for inner in value]
    return float(value) if isinstance(value, Fraction) and of(value) else value
