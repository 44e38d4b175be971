"""Reads a Pydantic model as `model_validate_json` does, but with the exact value of each `Decimal` and `int`.

Pydantic reads a fraction in JSON as a double, whatever its field. If a double cannot hold it, the schema says who may get it:

- Only a Decimal: it is quoted, so that validators and constraints see all its digits.
- No Decimal: it stays a double.
- A Decimal or something else, such as a validator that runs first: it stays a double, and `_with_digits` checks the result.
"""

from __future__ import annotations

import dataclasses
import inspect
import itertools
import json
import math
import re
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

from . import _digits
from ._digits import Fraction

_Schema = Mapping[str, Any]

# A double holds any number that has neither this many digits nor such an exponent.
_MAY_BE_ROUNDED = re.compile(rb"[0-9][0-9.]{15}|[0-9][eE][-+]?[0-9]{2}")
_ANY: _Schema = {"type": "any"}
# Stands for the program's code that gets a value before Pydantic does. It may compute with a number, or move it elsewhere.
_CODE: _Schema = {"type": "code"}
_RUNS_FIRST = ("function-before", "function-wrap", "function-plain")
_WRAPPED = ("schema", "lax_schema", "json_schema")
_SCALARS = ("none", "bool", "int", "float", "decimal", "str", "literal")


def load(kind: Any, body: bytes) -> Any:
    if not _MAY_BE_ROUNDED.search(body):
        return kind.model_validate_json(body)
    return load_parsed(kind, _digits.parse(body))


def load_parsed(kind: Any, parsed: Any) -> Any:
    """`parsed` comes from `_digits.parse`."""
    reading = _Reading()
    prepared = reading.prepare(parsed, [dict(getattr(kind, "__pydantic_core_schema__", _ANY))])
    model = kind.model_validate_json(json.dumps(prepared))
    return _with_digits(kind, prepared, model) if reading.is_in_doubt else model


def _with_digits(kind: Any, prepared: Any, model: Any) -> Any:
    """Returns `model` if none of its Decimals has lost digits, or else a twin that has them all.

    The twin is made from Python's objects, where a float can keep its digits. Pydantic has other rules for those, such as a
    string for `UUID | str`, so the twin counts only if it has the same types throughout.
    """
    parts = _contents(model)
    if not any(isinstance(part, Decimal) for part in parts):
        return model
    twin = kind.model_validate(prepared, strict=False)
    pairs = list(itertools.zip_longest(parts, _contents(twin)))
    if all(str(ours) == str(theirs) for ours, theirs in pairs if isinstance(ours, Decimal)):
        return model
    # JSON may have bytes as base64.
    if all(ours == theirs if isinstance(ours, bytes) else type(ours) is type(theirs) for ours, theirs in pairs):
        return twin
    raise ValueError(f"expected exact numbers, but a Decimal of {kind.__name__} would lose digits; send it as a string")


def _contents(model: Any) -> list[Any]:
    """The model and all that is in it. On the way, the Fractions in dicts, lists and attributes become plain floats."""
    found, seen = [model], set()
    for value in found:
        if id(value) in seen or inspect.ismodule(value):
            continue
        seen.add(id(value))
        if isinstance(value, dict | list):
            for key, inner in list(value.items() if isinstance(value, dict) else enumerate(value)):
                if isinstance(inner, Fraction):
                    inner = value[key] = float(inner)
                found.append(inner)
        elif isinstance(value, tuple | set | frozenset | deque):
            found += value
        elif dataclasses.is_dataclass(value) and not hasattr(value, "__dict__"):
            found += [getattr(value, field.name, None) for field in dataclasses.fields(value)]
        else:
            found += [held for name in ("__dict__", "__pydantic_extra__") if isinstance(held := getattr(value, name, None), dict)]
    return found


class _Reading:
    def __init__(self) -> None:
        self._definitions: dict[str, _Schema] = {}
        # Whether a Fraction is left, which a Decimal may get as a double.
        self.is_in_doubt = False

    def prepare(self, value: Any, schemas: list[_Schema]) -> Any:
        if not isinstance(value, dict | list | Fraction):
            return value
        readers = [reader for schema in schemas for reader in self._readers(schema)]
        if isinstance(value, Fraction):
            return self._number(value, {reader["type"] for reader in readers})
        if isinstance(value, dict) and _CODE not in readers:
            readers = [reader for reader in readers if not self._has_other_tag(reader, value)] or readers
        parts: defaultdict[str | int, list[_Schema]] = defaultdict(list)
        for reader in readers:
            for key, schema in () if reader["type"] in _SCALARS else _parts(reader, value):
                parts[key].append(schema)
        if isinstance(value, list):
            return [self.prepare(inner, parts[index]) for index, inner in enumerate(value)]
        return {key: self.prepare(inner, parts[key]) for key, inner in value.items()}

    def _number(self, fraction: Fraction, types: set[str]) -> object:
        double = float(fraction)
        try:
            exact = Decimal(fraction.text)
        except ArithmeticError:
            # Its exponent is too large even for a Decimal.
            exact = Decimal("NaN")
        is_for_int = "int" in types and types.isdisjoint({"float", "any", "decimal"})
        if is_for_int and math.isfinite(double) and double.is_integer() and exact != int(double):
            if exact != exact.to_integral_value():
                raise ValueError(f"expected an integer, but got {fraction.text}")
            return int(exact)
        if types.isdisjoint({"decimal", "code"}) or exact == Decimal(repr(double)):
            return double
        if types <= {"decimal", "int", "none"}:
            return fraction.text
        self.is_in_doubt = True
        return fraction

    def _has_other_tag(self, reader: _Schema, value: dict[str, Any]) -> bool:
        """Whether a `Literal` field rules out this member of a union."""
        fields = reader.get("fields", {})
        for name, field in fields.items() if isinstance(fields, Mapping) else ((each.get("name"), each) for each in fields):
            key = field.get("validation_alias", name)
            if isinstance(key, str) and isinstance(tag := value.get(key), str | int):
                allowed = [each.get("expected") for each in self._readers(field["schema"])]
                if all(allowed) and not any(tag == getattr(each, "value", each) for tags in allowed for each in tags or ()):
                    return True
        return False

    def _readers(self, schema: _Schema) -> Iterator[_Schema]:
        """The schemas that may get a value itself, without those that only pass it on."""
        kind = schema["type"]
        self._definitions.update((each["ref"], each) for each in (schema, *schema.get("definitions", ())) if "ref" in each)
        if kind in _RUNS_FIRST or schema.get("custom_init") or callable(schema.get("discriminator")):
            yield _CODE
        if kind == "definition-ref":
            inner = [self._definitions.get(schema["schema_ref"], _CODE)]
        elif kind == "union":
            inner = [choice[0] if isinstance(choice, tuple) else choice for choice in schema["choices"]]
        elif kind == "tagged-union":
            inner = list(schema["choices"].values())
        elif kind == "call":
            inner = [schema["arguments_schema"]]
        else:
            inner = schema.get("steps") or [schema[key] for key in _WRAPPED if key in schema]
            if not inner and kind != "function-plain":
                yield schema
        for each in inner:
            yield from self._readers(each)


def _parts(reader: _Schema, value: dict[str, Any] | list[Any]) -> Iterator[tuple[str | int, _Schema]]:
    """The keys or indexes of the value that the reader takes, each with its schema."""
    keys: list[str | int] = [*value] if isinstance(value, dict) else [*range(len(value))]
    fields = reader.get("fields", reader.get("arguments_schema"))
    if fields is None:
        items = reader.get("values_schema" if isinstance(value, dict) else "items_schema")
        items = items or (reader if reader["type"] in ("code", "any") else _ANY)
        for index, key in enumerate(keys):
            # A tuple has a schema for each position, or one for all.
            yield key, items[min(index, len(items) - 1)] if isinstance(items, list) else items
        return
    taken = set()
    for (first, *rest), schema in _paths(fields):
        key = first + len(value) if isinstance(first, int) and first < 0 else first
        taken.add(key)
        yield key, {"type": "path", "fields": [{"validation_alias": rest, "schema": schema}]} if rest else schema
    if extras := reader.get("extras_schema"):
        yield from ((key, extras) for key in keys if key not in taken)


def _paths(fields: Mapping[str, _Schema] | list[_Schema]) -> Iterator[tuple[list[str | int], _Schema]]:
    """Where each field may be: under its name, at its position as in a NamedTuple, or under an alias."""
    named = fields.items() if isinstance(fields, Mapping) else [(field.get("name"), field) for field in fields]
    for position, (name, field) in enumerate(named):
        if name is not None:
            yield [name], field["schema"]
            yield [position], field["schema"]
        alias = field.get("validation_alias", field.get("alias"))
        if isinstance(alias, str):
            yield [alias], field["schema"]
        elif alias:
            yield from ((path, field["schema"]) for path in (alias if isinstance(alias[0], list) else [alias]))
