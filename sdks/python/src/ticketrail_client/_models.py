"""Reads a Pydantic model as `model_validate_json` does, but with the exact value of each `Decimal` and `int`.

Pydantic reads a fraction in JSON as a double, whatever its field. If a double cannot hold it, the schema says who may get it:

- Only a Decimal: it is quoted, so that validators and constraints see all its digits.
- No Decimal: it stays a double.
- A Decimal or something else, such as a validator that runs first: `_trials` finds out.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

from . import _digits, _trials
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
    try:
        if reading.in_doubt:
            return _trials.validate(kind, prepared, reading.in_doubt)
        return kind.model_validate_json(json.dumps(prepared))
    except ValueError:
        if not reading.has_printed_double:
            raise
    # Some senders write the double 19.99 as 19.989999999999998, which a limit of two places refuses.
    return load_parsed(kind, _digits.without_digits(parsed, _digits.is_printed_double))


class _Reading:
    def __init__(self) -> None:
        self._definitions: dict[str, _Schema] = {}
        # The Fractions that are left, which a Decimal or an int may get as doubles.
        self.in_doubt: list[Fraction] = []
        self.has_printed_double = False

    def prepare(self, value: Any, schemas: list[_Schema]) -> Any:
        if not isinstance(value, dict | list | Fraction):
            return value
        readers = [reader for schema in schemas for reader in self._readers(schema, value)]
        if isinstance(value, Fraction):
            return self._number(value, {reader["type"] for reader in readers})
        parts: defaultdict[str | int, list[_Schema]] = defaultdict(list)
        for reader in readers:
            for key, schema in () if reader["type"] in _SCALARS else _parts(reader, value):
                parts[key].append(schema)
        if isinstance(value, list):
            return [self.prepare(inner, parts[index]) for index, inner in enumerate(value)]
        return {key: self.prepare(inner, parts[key]) for key, inner in value.items()}

    def _number(self, fraction: Fraction, types: set[str]) -> object:
        double, exact = float(fraction), _digits.exact(fraction)
        misleads_int = _digits.rounds_to_other_integer(fraction) and not types.isdisjoint({"int", "code"})
        if misleads_int and "int" in types and types.isdisjoint({"float", "any", "decimal"}):
            if exact == exact.to_integral_value():
                return int(exact)
            # With a double that is no integer either, a validator can round it, and an int refuses it.
            if "code" in types and not (neighbour := _digits.other_neighbour(fraction)).is_integer():
                moved = Fraction(neighbour)
                moved.text = fraction.text
                self.in_doubt.append(moved)
                return moved
            raise ValueError(f"expected an integer, but got {fraction.text}")
        is_printed = _digits.is_printed_double(fraction)
        # A validator that makes text of a printed double expects its short form.
        may_be_decimal = "decimal" in types or ("code" in types and not (is_printed and "str" in types))
        misleads_decimal = may_be_decimal and exact != Decimal(repr(double))
        self.has_printed_double |= misleads_decimal and is_printed
        if misleads_decimal and types <= {"decimal", "int", "none"}:
            return fraction.text
        if not misleads_decimal and not misleads_int:
            return double
        self.in_doubt.append(fraction)
        return fraction

    def _readers(self, schema: _Schema, value: object, allows_extras: bool = False) -> Iterator[_Schema]:
        """The schemas that may get a value itself, without those that only pass it on."""
        kind = schema["type"]
        # A class has this setting, but the schema inside it has the fields.
        if "config" in schema:
            allows_extras = schema["config"].get("extra_fields_behavior") == "allow"
        self._definitions.update((each["ref"], each) for each in (schema, *schema.get("definitions", ())) if "ref" in each)
        if kind in _RUNS_FIRST or schema.get("custom_init") or "on_error" in schema or callable(schema.get("discriminator")):
            yield _CODE
        if kind == "definition-ref":
            inner = [self._definitions.get(schema["schema_ref"], _CODE)]
        elif kind == "union":
            inner = [choice[0] if isinstance(choice, tuple) else choice for choice in schema["choices"]]
        elif kind == "tagged-union":
            # In any other union, Pydantic also runs the validators of members whose `Literal` field does not fit.
            key, choices = schema["discriminator"], schema["choices"]
            tag = value.get(key) if isinstance(value, dict) and isinstance(key, str) else None
            inner = [choices[tag]] if isinstance(tag, str) and tag in choices else list(choices.values())
        elif kind == "call":
            inner = [schema["arguments_schema"]]
        else:
            inner = schema.get("steps") or [schema[key] for key in _WRAPPED if key in schema]
            if not inner and kind != "function-plain":
                has_extras = allows_extras or schema.get("extra_behavior") == "allow"
                yield {"extras_schema": _ANY, **schema} if has_extras and "fields" in schema else schema
        for each in inner:
            yield from self._readers(each, value, allows_extras)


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
    for (first, *rest), schema in _paths(fields):
        key = first + len(value) if isinstance(first, int) and first < 0 else first
        yield key, {"type": "path", "fields": [{"validation_alias": rest, "schema": schema}]} if rest else schema
    if extras := reader.get("extras_schema"):
        # A field with an alias may leave any of its keys to the extras.
        taken = {name for name, field in _named(fields) if "validation_alias" not in field}
        yield from ((key, extras) for key in keys if key not in taken)


def _named(fields: Mapping[str, _Schema] | list[_Schema]) -> list[tuple[Any, _Schema]]:
    return list(fields.items()) if isinstance(fields, Mapping) else [(field.get("name"), field) for field in fields]


def _paths(fields: Mapping[str, _Schema] | list[_Schema]) -> Iterator[tuple[list[str | int], _Schema]]:
    """Where each field may be: under its name, at its position as in a NamedTuple, or under an alias."""
    for position, (name, field) in enumerate(_named(fields)):
        if name is not None:
            yield [name], field["schema"]
            yield [position], field["schema"]
        alias = field.get("validation_alias", field.get("alias"))
        if isinstance(alias, str):
            yield [alias], field["schema"]
        elif alias:
            yield from ((path, field["schema"]) for path in (alias if isinstance(alias[0], list) else [alias]))
