"""The digits of JSON's fractions. A field of a decimal or integer type gets them all, and any other place a plain float."""

from __future__ import annotations

import json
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


def without_digits(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_digits(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [without_digits(inner) for inner in value]
    return float(value) if isinstance(value, Fraction) else value
