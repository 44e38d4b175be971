"""Reads a Pydantic model with the exact value of each `Decimal` and `int`.

Pydantic reads a fraction in JSON as a double, whatever its field. So the model's core schema says which fractions go to such a
field, and they are replaced before the one validation. Its validators and constraints then see the exact value.
"""

from __future__ import annotations

import functools
import json
import math
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple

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
_NOT_FOR_VALIDATION = ("default", "metadata", "strict_schema")


class _Model(NamedTuple):
    schema: _Schema
    definitions: dict[str, _Schema]
    has_decimal: bool
    is_strict: bool


def load(kind: Any, body: bytes) -> Any:
    if not _MAY_BE_ROUNDED.search(body):
        return kind.model_validate_json(body)
    return load_parsed(kind, _digits.parse(body))


def load_parsed(kind: Any, parsed: Any) -> Any:
    """`parsed` comes from `_digits.parse`."""
    model = _describe(kind)
    reading = _Reading(model)
    prepared = reading.prepare(parsed, [model.schema])
    # From Python's objects, a strict model takes neither a string for a time nor a float for a Decimal.
    if reading.needs_floats and not model.is_strict:
        return kind.model_validate(prepared)
    return kind.model_validate_json(json.dumps(_quote(prepared)))


@functools.lru_cache(maxsize=256)
def _describe(kind: Any) -> _Model:
    schema = dict(getattr(kind, "__pydantic_core_schema__", _ANY))
    nodes = list(_nodes(schema))
    return _Model(
        schema,
        definitions={node["ref"]: node for node in nodes if isinstance(node.get("ref"), str)},
        has_decimal=any(node.get("type") == "decimal" for node in nodes),
        is_strict=any(node.get("strict") is True for node in nodes),
    )


def _nodes(part: object) -> Iterator[_Schema]:
    if isinstance(part, dict):
        yield part
        # Otherwise its keys are the names of fields.
        is_schema = isinstance(part.get("type"), str)
        part = [inner for key, inner in part.items() if not (is_schema and key in _NOT_FOR_VALIDATION)]
    if isinstance(part, list | tuple):
        for inner in part:
            yield from _nodes(inner)


def _quote(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _quote(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [_quote(inner) for inner in value]
    return value.text if isinstance(value, Fraction) else value


class _Reading:
    def __init__(self, model: _Model) -> None:
        self._model = model
        # Whether something other than a Decimal may get one of the Fractions, and so must not find a string there.
        self.needs_floats = False

    def prepare(self, value: Any, schemas: list[_Schema]) -> Any:
        """Leaves a Fraction only where a Decimal may need its digits."""
        if not isinstance(value, dict | list | Fraction):
            return value
        readers = [reader for schema in schemas for reader in self._readers(schema, value)]
        if isinstance(value, Fraction):
            return self._number(value, {reader["type"] for reader in readers})
        parts: defaultdict[str | int, list[_Schema]] = defaultdict(list)
        for reader in readers:
            for key, schema in _parts(reader, value):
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
        if "decimal" in types or (types == {"code"} and self._model.has_decimal):
            if exact == Decimal(repr(double)):
                return double
            self.needs_floats |= not types <= {"decimal", "int", "none"}
            return fraction
        is_for_int = "int" in types and types.isdisjoint({"float", "any"})
        if is_for_int and math.isfinite(double) and double.is_integer() and exact != int(double):
            # Pydantic refuses the text of a fraction.
            return int(exact) if exact == exact.to_integral_value() else fraction.text
        return double

    def _readers(self, schema: _Schema, value: Any) -> Iterator[_Schema]:
        """The schemas that may get the value itself, without those that only pass it on."""
        kind = schema["type"]
        if kind in _RUNS_FIRST or schema.get("custom_init"):
            yield _CODE
        if kind == "definition-ref":
            inner = [self._model.definitions[schema["schema_ref"]]]
        elif kind == "union":
            inner = _members(schema, value)
        elif kind == "tagged-union":
            tag = value.get(key) if isinstance(key := schema["discriminator"], str) and isinstance(value, dict) else None
            choices = schema["choices"]
            inner = [choices[tag]] if isinstance(tag, str) and tag in choices else list(choices.values())
        elif kind == "call":
            inner = [schema["arguments_schema"]]
        else:
            inner = schema.get("steps") or [schema[key] for key in _WRAPPED if key in schema]
            if not inner and kind != "function-plain":
                yield schema
        for each in inner:
            yield from self._readers(each, value)


def _members(union: _Schema, value: Any) -> list[_Schema]:
    members = [choice[0] if isinstance(choice, tuple) else choice for choice in union["choices"]]
    if isinstance(value, Fraction) and union.get("mode") != "left_to_right":
        # Pydantic prefers the member that needs no conversion.
        return [member for member in members if member["type"] in ("float", "any")] or members
    return members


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
