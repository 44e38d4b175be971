"""Bodies: values to JSON, and JSON to the type that a handler's annotation names."""

from __future__ import annotations

import collections.abc
import dataclasses
import enum
import functools
import json
import re
import types
import typing
from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

# Takes a body and its content type.
Decoder = Callable[[bytes, str], Any]
# Takes a parsed value and its path, for errors.
_Check = Callable[[Any, str], Any]


def _datetime(text: str) -> datetime:
    # Python 3.10 reads neither the Z nor the fractions of other lengths that other languages write.
    return datetime.fromisoformat(re.sub(r"\.(\d+)", lambda digits: f".{digits[1]:0<6.6}", text.replace("Z", "+00:00")))


_FROM_TEXT: dict[Any, Callable[[str], Any]] = {
    datetime: _datetime,
    date: date.fromisoformat,
    UUID: UUID,
    Decimal: Decimal,
}
_LISTS: dict[Any, Any] = {list: list, collections.abc.Sequence: list, set: set, frozenset: frozenset, tuple: tuple}
_NAMES = {type(None): "null", bool: "a boolean", int: "an integer", float: "a number", str: "a string", list: "a list"}


def _plain(value: Any) -> Any:
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, set | frozenset):
        # Sorted, because a repeated saga start must have the same bytes.
        return sorted(value, key=_encoder.encode)
    if isinstance(value, collections.abc.Mapping):
        return dict(value)
    raise TypeError(f"expected bytes or a value that can be written as JSON, but got a {type(value).__name__}")


_encoder = json.JSONEncoder(default=_plain, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def encode(value: object) -> tuple[bytes, str]:
    """Returns the bytes and their content type."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value), ""
    return _encoder.encode(value).encode(), "application/json"


def encode_output(value: object) -> bytes:
    return b"" if value is None else encode(value)[0]


def decode_output(output: bytes | None, kind: Any) -> Any:
    return decoder(kind)(output, "") if output else None


def _text(body: bytes, content_type: str) -> str:
    text = body.decode()
    if not content_type.lower().startswith("text/") and text.lstrip().startswith('"'):
        try:
            return str(json.loads(text))
        except ValueError:
            pass
    return text


@functools.lru_cache(maxsize=256)
def decoder(kind: Any) -> Decoder:
    """Raises TypeError for a type that JSON cannot become. The decoder raises if a body does not fit."""
    if kind is bytes:
        return lambda body, _: body
    if kind is str:
        return _text
    if hasattr(kind, "model_validate_json"):
        return lambda body, _: kind.model_validate_json(body)
    check = _compile(kind, {})
    return lambda body, _: check(json.loads(body), "$")


def _expect(value: Any, path: str, *kinds: type) -> Any:
    # Not isinstance: a boolean is no number.
    if type(value) not in kinds:
        raise ValueError(f"{path} is {_NAMES.get(type(value), 'an object')}, not {_NAMES.get(kinds[0], 'an object')}")
    return value


def _compile(kind: Any, known: dict[Any, _Check]) -> _Check:
    origin, args = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object:
        return lambda value, _: value
    if kind is float:
        return lambda value, path: float(_expect(value, path, float, int))
    if kind in (None, type(None), bool, int, str):
        return lambda value, path: _expect(value, path, kind or type(None))
    if origin is typing.Annotated or getattr(origin, "_name", "") in ("Required", "NotRequired", "ReadOnly"):
        return _compile(args[0], known)
    if hasattr(kind, "__supertype__"):
        return _compile(kind.__supertype__, known)
    if origin in (typing.Union, types.UnionType):
        return functools.partial(_any_of, [_compile(arg, known) for arg in args])
    if origin is typing.Literal:
        return functools.partial(_one_of, [(choice, choice) for choice in args])
    if isinstance(kind, enum.EnumMeta):
        members: list[enum.Enum] = list(kind)
        return functools.partial(_one_of, [(member.value, member) for member in members])
    if kind in _FROM_TEXT:
        return lambda value, path: _FROM_TEXT[kind](str(_expect(value, path, str, *((int, float) if kind is Decimal else ()))))
    if origin is tuple and args and args[-1] is not ...:
        return functools.partial(_fixed, [_compile(arg, known) for arg in args])
    if origin in _LISTS:
        item = _compile(args[0] if args else Any, known)
        return lambda value, path: _LISTS[origin](item(v, f"{path}[{i}]") for i, v in enumerate(_expect(value, path, list)))
    if origin in (dict, collections.abc.Mapping):
        key = (lambda text, _: int(text)) if args and args[0] is int else _compile(args[0] if args else Any, known)
        entry = _compile(args[1] if args else Any, known)
        return lambda value, path: {key(k, path): entry(v, f"{path}.{k}") for k, v in _expect(value, path, dict).items()}
    if hasattr(kind, "model_validate_json"):
        return lambda value, _: kind.model_validate_json(json.dumps(value))
    if isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__")):
        return known.get(kind) or _compile_object(kind, known)
    raise TypeError(f"expected a type that a body can be decoded as, such as a dataclass, dict, str or bytes, but got {kind!r}")


def _compile_object(kind: Any, known: dict[Any, _Check]) -> _Check:
    hints = typing.get_type_hints(kind, include_extras=True)
    if dataclasses.is_dataclass(kind):
        fields = [field for field in dataclasses.fields(kind) if field.init]
        required = {field.name for field in fields if field.default is field.default_factory is dataclasses.MISSING}
        hints = {field.name: hints[field.name] for field in fields}
    else:
        # With postponed annotations, `__required_keys__` does not see these markers.
        markers = {name: getattr(typing.get_origin(hint), "_name", "") for name, hint in hints.items()}
        required = {n for n, m in markers.items() if m == "Required" or (m != "NotRequired" and n in kind.__required_keys__)}
    checks: dict[str, _Check] = {}

    def check(value: Any, path: str) -> Any:
        if missing := required - _expect(value, path, dict).keys():
            raise ValueError(f"{path}.{min(missing)} is missing")
        return kind(**{name: field(value[name], f"{path}.{name}") for name, field in checks.items() if name in value})

    # Known before its fields, which may refer to it.
    known[kind] = check
    checks.update({name: _compile(hint, known) for name, hint in hints.items()})
    return check


def _any_of(checks: list[_Check], value: Any, path: str) -> Any:
    problems = []
    for check in checks:
        try:
            return check(value, path)
        except (ValueError, ArithmeticError) as error:
            problems.append(str(error))
    raise ValueError("; ".join(problems))


def _one_of(choices: list[tuple[Any, Any]], value: Any, path: str) -> Any:
    for written, choice in choices:
        if type(written) is type(value) and written == value:
            return choice
    raise ValueError(f"{path} is none of {[written for written, _ in choices]}")


def _fixed(checks: list[_Check], value: Any, path: str) -> Any:
    if len(_expect(value, path, list)) != len(checks):
        raise ValueError(f"{path} has {len(value)} items, not {len(checks)}")
    return tuple(check(value[index], f"{path}[{index}]") for index, check in enumerate(checks))
