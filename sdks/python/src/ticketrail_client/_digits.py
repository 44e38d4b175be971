"""The digits of JSON's fractions. A field of a decimal or integer type gets them all, and any other place a plain float."""

from __future__ import annotations

import dataclasses
import json
import re
from collections import deque
from collections.abc import Iterator, Mapping, Set
from decimal import Decimal
from typing import Any

# A double holds any number that has neither this many digits nor such an exponent.
_MAY_BE_ROUNDED = re.compile(rb"[0-9][0-9.]{15}|[0-9][eE][-+]?[0-9]{2}")


class Fraction(float):
    """A float with the text that it was read from. No handler gets one: some libraries refuse a subclass."""

    text: str


def _fraction(text: str) -> Fraction:
    fraction = Fraction(text)
    fraction.text = text
    return fraction


def parse(body: bytes) -> Any:
    return json.loads(body, parse_float=_fraction)


def without_digits(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_digits(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [without_digits(inner) for inner in value]
    return float(value) if isinstance(value, Fraction) else value


def load_model(kind: Any, body: bytes) -> Any:
    model = kind.model_validate_json(body)
    return with_exact_numbers(model, parse(body)) if _MAY_BE_ROUNDED.search(body) else model


def with_exact_numbers(model: Any, parsed: Any) -> Any:
    """Pydantic reads a fraction as a double, even for a Decimal or an int. Where that has changed one, it is given the text."""
    quoted = _quote(parsed, model, set(_exact_numbers(model, set())))
    return model if quoted == parsed else type(model).model_validate_json(json.dumps(quoted))


def _parts(made: Any) -> dict[Any, Any]:
    """What a decoded value consists of, by the keys and indexes that its JSON has."""
    if hasattr(made, "model_fields_set"):
        fields = type(made).model_fields
        if made.__pydantic_root_model__:
            return _parts(made.root) or {"root": made.root}
        aliases = {field.validation_alias: name for name, field in fields.items() if isinstance(field.validation_alias, str)}
        return {**(made.model_extra or {}), **vars(made), **{alias: vars(made).get(name) for alias, name in aliases.items()}}
    if dataclasses.is_dataclass(made):
        return {field.name: getattr(made, field.name, None) for field in dataclasses.fields(made)}
    if isinstance(made, Mapping):
        return {key if isinstance(key, str) else str(key): inner for key, inner in made.items()}
    return dict(enumerate(made)) if isinstance(made, list | tuple | deque | Set) else {}


def _exact_numbers(made: Any, seen: set[int]) -> Iterator[Decimal | int]:
    if type(made) is int or (isinstance(made, Decimal) and made.is_finite()):
        yield made
    # A validator may have linked a part to its parent.
    elif id(made) not in seen:
        seen.add(id(made))
        for inner in _parts(made).values():
            yield from _exact_numbers(inner, seen)


def _quote(parsed: Any, made: Any, exact: set[Decimal | int]) -> Any:
    """Turns each fraction into its text whose double is among the `exact` numbers, in place of its own value."""
    if isinstance(parsed, dict | list):
        parts = _parts(made)
        if isinstance(parsed, list):
            return [_quote(inner, parts.get(index), exact) for index, inner in enumerate(parsed)]
        return {key: _quote(inner, parts.get(key), exact) for key, inner in parsed.items()}
    if not isinstance(parsed, Fraction) or isinstance(made, float):
        return parsed
    rounded = exact & {Decimal(repr(parsed)), Decimal.from_float(parsed)}
    try:
        return parsed.text if rounded - {Decimal(parsed.text)} else parsed
    except ArithmeticError:
        # Its exponent is too large even for a Decimal.
        return parsed.text if rounded else parsed
