"""Validates a Pydantic model when its schema does not say whether a `Decimal` or an `int` gets a long fraction.

Nothing is predicted here. Pydantic's own result, from doubles, fixes every type. There are two ways to get the digits into it,
and either counts only if nothing but those digits changes the result:

- The *twin* is validated from Python's objects, where a float can keep its digits. Unions may choose other members there.
  Its *control* is validated in the same way without those digits, which shows what else differs from JSON.
- The JSON is validated with fractions quoted. A quote is kept if it changes nothing but digits.
"""

import inspect
import json
import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple

from . import _digits
from ._digits import Fraction

# Each trial validates the whole message, which may have thousands of fractions.
_MAX_QUOTING_TRIALS = 64

_Path = tuple[object, ...]


class _Part(NamedTuple):
    kind: type
    # Empty unless it is a number, a string or bytes.
    text: str


class _Result(NamedTuple):
    model: Any
    parts: dict[_Path, _Part]


def validate(kind: Any, value: Any, fractions: list[Fraction]) -> Any:
    """`fractions` are those in `value` that a double would change."""
    rounded_ints = {_part(int(fraction)) for fraction in fractions if _digits.rounds_to_other_integer(fraction)}
    try:
        first = _result(kind.model_validate_json(json.dumps(value)))
    except ValueError:
        # A constraint may refuse the double, and accept the digits.
        twin = _twin(kind, value, strict=None)
        if twin is None or any(part.kind is Fraction or part in rounded_ints for part in twin.parts.values()):
            raise
        return twin.model
    numbers = {path for path, part in first.parts.items() if issubclass(part.kind, Decimal) or part in rounded_ints}
    return _Search(kind, value, first, numbers, fractions).exact_model(fractions)


class _Search:
    def __init__(self, kind: Any, value: Any, first: _Result, numbers: set[_Path], fractions: list[Fraction]) -> None:
        """`numbers` are the places in `first` that may have lost digits."""
        self._kind, self._value, self._first, self._numbers = kind, value, first, numbers
        self._twin = _twin(kind, value, strict=False)
        theirs = self._twin.parts if self._twin else {}
        doubles = {id(fraction): _digits.parse(json.dumps(fraction).encode()) for fraction in fractions}
        control = _twin(kind, _copy(value, doubles), strict=False)
        again = self._from_json({}) or first
        # Not all parts: a validator may add the time of day.
        steady = {path for path, part in first.parts.items() if again.parts.get(path) == part}
        agreed = {path for path in steady if control and control.parts.get(path) == first.parts[path]}
        has_plain_floats = all(part.kind is not Fraction for part in theirs.values())
        self._is_twin_alike = control is not None and self._has_same_types(control) and agreed == steady and has_plain_floats
        # There the twin says what ours must be, whatever a validator has made of the digits. But its integers come from doubles.
        rounded_ints = {path for path in numbers if first.parts[path].kind is int}
        self._known = {path: theirs[path] for path in (agreed & theirs.keys()) - rounded_ints}
        self._unknown = (numbers & steady) - self._known.keys()
        self._fixed = {path: theirs[path] for path in steady - self._unknown if theirs.get(path) == first.parts[path]}

    def exact_model(self, fractions: list[Fraction]) -> Any:
        # It comes first, since it also has the digits inside objects that cannot be compared.
        if self._twin and self._is_twin_alike and not self._unknown:
            return self._twin.model
        if self._is_exact(self._first, {}, fractions):
            return self._first.model
        seen = {abs(float(self._first.parts[path].text)) for path in self._numbers}
        fields = dict(_fields(self._value, ()))
        # The last group is tried first: the fractions that show in the result.
        groups = [[each for each in fractions if (abs(each) in seen) is shows] for shows in (False, True)]
        groups = [group for group in groups if group]
        quotes: dict[int, object] = {}
        for _ in range(_MAX_QUOTING_TRIALS):
            if not groups:
                break
            group = groups.pop()
            tried = quotes | {id(fraction): fraction.text for fraction in group}
            result = self._from_json(tried)
            if result and self._differs_only_in_digits(result):
                quotes = tried
                if self._is_exact(result, quotes, fractions):
                    return result.model
            elif len(names := sorted({fields[id(each)] for each in group})) > 1:
                middle = names[len(names) // 2]
                groups += [[each for each in group if (fields[id(each)] < middle) is before] for before in (False, True)]
            elif half := len(group) // 2:
                # A field is likely to fare alike in all items of a list, so other fields are tried first.
                groups[:0] = [group[half:], group[:half]]
        raise ValueError(f"expected exact numbers, but one of {self._kind.__name__} would lose digits; send it as a string")

    def _is_exact(self, result: _Result, quotes: dict[int, object], fractions: list[Fraction]) -> bool:
        """A number that the twin lacks is exact if it stays as it is when the remaining doubles move past their exact values."""
        if not self._known.items() <= result.parts.items():
            return False
        moves = {id(fraction): _digits.other_neighbour(fraction) for fraction in fractions if id(fraction) not in quotes}
        if not self._unknown or not moves:
            return True
        moved = self._from_json(quotes | moves)
        return moved is not None and all(moved.parts.get(path) == result.parts[path] for path in self._unknown)

    def _has_same_types(self, result: _Result) -> bool:
        # JSON may have bytes as base64.
        return result.parts.keys() == self._first.parts.keys() and all(
            result.parts[path] == part if part.kind is bytes else result.parts[path].kind is part.kind
            for path, part in self._first.parts.items()
        )

    def _differs_only_in_digits(self, result: _Result) -> bool:
        """A validator may give a string another meaning than a number, such as euros and not cents."""
        if not self._has_same_types(result) or not self._fixed.items() <= result.parts.items():
            return False
        pairs = [(result.parts[path].text, self._first.parts[path].text) for path in self._unknown]
        return all(ours == theirs or math.isclose(float(ours), float(theirs)) for ours, theirs in pairs)

    def _from_json(self, replacements: Mapping[int, object]) -> _Result | None:
        try:
            return _result(self._kind.model_validate_json(json.dumps(_copy(self._value, replacements))))
        except Exception:
            # A validator that expects a number may raise anything for a string.
            return None


def _twin(kind: Any, value: Any, strict: bool | None) -> _Result | None:
    try:
        # A copy, since a validator may change what it gets.
        return _result(kind.model_validate(_copy(value, {}), strict=strict))
    except Exception:
        return None


def _fields(value: Any, keys: tuple[str, ...]) -> Iterator[tuple[int, tuple[str, ...]]]:
    """The `id` of each Fraction, and the keys that lead to it."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _fields(inner, (*keys, key))
    elif isinstance(value, list):
        for inner in value:
            yield from _fields(inner, keys)
    elif isinstance(value, Fraction):
        yield id(value), keys


def _copy(value: Any, replacements: Mapping[int, object]) -> Any:
    """`replacements` has Fractions by their `id`, since different ones may be equal as floats."""
    if isinstance(value, dict):
        return {key: _copy(inner, replacements) for key, inner in value.items()}
    if isinstance(value, list):
        return [_copy(inner, replacements) for inner in value]
    return replacements.get(id(value), value)


def _part(value: Any) -> _Part:
    if isinstance(value, bytes):
        return _Part(type(value), value.hex())
    return _Part(type(value), str(value) if isinstance(value, str | int | float | Decimal) else "")


def _result(model: Any) -> _Result:
    found: list[tuple[_Path, Any]] = [((), model)]
    seen = set()
    for path, value in found:
        if id(value) not in seen:
            seen.add(id(value))
            found += [((*path, type(value), key), inner) for key, inner in _members(value)]
    return _Result(model, {path: _part(value) for path, value in found})


def _members(value: Any) -> Iterable[tuple[object, Any]]:
    """On the way, the Fractions in dicts, lists and attributes become plain floats."""
    if isinstance(value, dict | list):
        keys = list(value if isinstance(value, dict) else range(len(value)))
        for key in keys:
            if isinstance(value[key], Fraction):
                value[key] = float(value[key])
        return [(key, value[key]) for key in keys]
    if isinstance(value, tuple | deque):
        return enumerate(value)
    if isinstance(value, set | frozenset):
        return enumerate(sorted(value, key=repr))
    if not hasattr(value, "__dict__"):
        slots = (name for base in type(value).__mro__ for name in vars(base).get("__slots__", ()))
        return [(name, getattr(value, name, None)) for name in slots]
    if isinstance(given := getattr(value, "__pydantic_fields_set__", None), set):
        # A default has no digits of the message, and may be random.
        return [*((name, inner) for name, inner in _members(vars(value)) if name in given), (None, value.__pydantic_extra__)]
    return [] if inspect.ismodule(value) else [("__dict__", vars(value))]
