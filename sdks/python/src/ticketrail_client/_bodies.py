"""Bodies: values to JSON, and JSON to the type that a handler's annotation names."""

import collections.abc
import contextlib
import dataclasses
import enum
import functools
import json
import math
import typing
from collections.abc import Callable, Iterator
from datetime import date, datetime
from decimal import Decimal
from typing import Any, NotRequired, Protocol, ReadOnly, Required
from uuid import UUID

from . import _digits, _models
from ._digits import Fraction

# Takes a body and its content type.
Decoder = Callable[[bytes, str], Any]
# Takes a parsed value and its path, for errors.
_Check = Callable[[Any, str], Any]


class Codec(Protocol):
    """Turns values into bodies and back, in place of JSON. Give it to a client as `codec`."""

    @property
    def content_type(self) -> str:
        """The content type of what `encode` returns."""

    def encode(self, value: Any) -> bytes:
        """Encodes a body, an input or an output."""

    def decode(self, body: bytes, kind: Any) -> Any:
        """Decodes a body. `kind` is the handler's annotation, or `typing.Any`."""


def _decimal(value: Any, path: str) -> Decimal:
    return Decimal(value.text if isinstance(value, Fraction) else str(_expect(value, path, str, int, float)))


def _leaves(value: Any) -> Iterator[Any]:
    if isinstance(value, dict | list | tuple | set | frozenset):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _leaves(inner)
    else:
        yield value


def _dump_model(model: Any) -> Any:
    plain = model.model_dump(mode="json", by_alias=True)
    for leaf in _leaves(model.model_dump()):
        if hasattr(leaf, "get_secret_value") and "**********" in _leaves(plain):
            raise TypeError(f"expected values that JSON keeps, but a {type(leaf).__name__} of {type(model).__name__} is masked")
        if isinstance(leaf, float) and not math.isfinite(leaf) and None in _leaves(plain):
            raise ValueError(f"expected finite numbers in {type(model).__name__}, but got {leaf}")
    return plain


def _datetime(text: str) -> datetime:
    # `fromisoformat` refuses a Z after a date without a time.
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


_FROM_TEXT: dict[Any, Callable[[str], Any]] = {
    datetime: _datetime,
    date: date.fromisoformat,
    UUID: UUID,
}
_LISTS: dict[Any, Any] = {list: list, collections.abc.Sequence: list, set: set, frozenset: frozenset, tuple: tuple}
_NAMES = {type(None): "null", bool: "a boolean", int: "an integer", float: "a number", str: "a string", list: "a list"}


def _plain(value: Any) -> Any:
    if hasattr(value, "model_dump"):
        return _dump_model(value)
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


def encode(value: object, codec: Codec | None = None) -> tuple[bytes, str]:
    """Returns the bytes and their content type."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value), ""
    if codec is not None:
        return codec.encode(value), codec.content_type
    return _encoder.encode(value).encode(), "application/json"


def encode_output(value: object, codec: Codec | None = None) -> bytes:
    return b"" if value is None else encode(value, codec)[0]


def decode_output(output: bytes | None, kind: Any, codec: Codec | None = None) -> Any:
    return decoder(kind, codec)(output, "") if output else None


def _text(body: bytes, content_type: str) -> str:
    text = body.decode()
    if not content_type.lower().startswith("text/") and text.lstrip().startswith('"'):
        try:
            return str(json.loads(text))
        except ValueError:
            pass
    return text


def decoder(kind: Any, codec: Codec | None = None) -> Decoder:
    """Raises TypeError for a type that JSON cannot become. The decoder raises if a body does not fit."""
    if codec is None or kind is bytes:
        return _json_decoder(kind, repr(kind))
    return lambda body, _: codec.decode(body, kind)


@functools.lru_cache(maxsize=256)
def _json_decoder(kind: Any, spelling: str) -> Decoder:
    """`spelling` keeps unions apart that are equal but for their order."""
    if kind is bytes:
        return lambda body, _: body
    if kind is str:
        return _text
    if hasattr(kind, "model_validate_json"):
        return lambda body, _: _models.load(kind, body)
    known: dict[Any, _Check] = {}
    check = _compile(kind, known)
    parse = _digits.parse if Decimal in known else json.loads
    return lambda body, _: check(parse(body), "$")


def _expect(value: Any, path: str, *kinds: type) -> Any:
    # Not isinstance: a boolean is no number.
    found = float if isinstance(value, Fraction) else type(value)
    if found not in kinds:
        raise ValueError(f"{path} is {_NAMES.get(found, 'an object')}, not {_NAMES.get(kinds[0], 'an object')}")
    return value


def _compile(kind: Any, known: dict[Any, _Check]) -> _Check:
    """`known` gets the classes that the type has, and Decimal if some part of it needs the digits of fractions."""
    origin, args = typing.get_origin(kind) or kind, typing.get_args(kind)
    if kind is Any or kind is object:
        return lambda value, _: _digits.without_digits(value) if Decimal in known else value
    if kind is float:
        return lambda value, path: float(_expect(value, path, float, int))
    if kind in (None, type(None), bool, int, str):
        return lambda value, path: _expect(value, path, kind or type(None))
    if origin in (typing.Annotated, Required, NotRequired, ReadOnly):
        return _compile(args[0], known)
    if hasattr(kind, "__supertype__"):
        return _compile(kind.__supertype__, known)
    if origin is typing.Union:
        return functools.partial(_any_of, [_compile(arg, known) for arg in args])
    if origin is typing.Literal:
        return functools.partial(_one_of, [(choice, choice) for choice in args])
    if isinstance(kind, enum.EnumMeta):
        members: list[enum.Enum] = list(kind)
        return functools.partial(_one_of, [(member.value, member) for member in members])
    if kind is Decimal:
        return known.setdefault(Decimal, _decimal)
    if kind in _FROM_TEXT:
        return lambda value, path: _FROM_TEXT[kind](_expect(value, path, str))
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
        known[Decimal] = _decimal
        return lambda value, _: _models.load_parsed(kind, value)
    if isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__")):
        return known.get(kind) or _compile_object(kind, known)
    raise TypeError(f"expected a type that a body can be decoded as, such as a dataclass, dict, str or bytes, but got {kind!r}")


def _compile_object(kind: Any, known: dict[Any, _Check]) -> _Check:
    hints = typing.get_type_hints(kind, include_extras=True)
    set_later: dict[str, Any] = {}
    if dataclasses.is_dataclass(kind):
        set_later = {field.name: hints[field.name] for field in dataclasses.fields(kind) if not field.init}
        fields = [field for field in dataclasses.fields(kind) if field.init]
        required = {field.name for field in fields if field.default is field.default_factory is dataclasses.MISSING}
        hints = {field.name: hints[field.name] for field in fields}
    else:
        # With postponed annotations, `__required_keys__` does not see these markers.
        markers = {name: typing.get_origin(hint) for name, hint in hints.items()}
        required = {n for n, m in markers.items() if m is Required or (m is not NotRequired and n in kind.__required_keys__)}
    checks: dict[str, _Check] = {}
    later_checks: dict[str, _Check] = {}

    def check(value: Any, path: str) -> Any:
        if missing := required - _expect(value, path, dict).keys():
            raise ValueError(f"{path}.{min(missing)} is missing")
        made = kind(**{name: field(value[name], f"{path}.{name}") for name, field in checks.items() if name in value})
        for name in later_checks.keys() & value.keys():
            object.__setattr__(made, name, later_checks[name](value[name], f"{path}.{name}"))
        return made

    # Known before its fields, which may refer to it.
    known[kind] = check
    checks.update({name: _compile(hint, known) for name, hint in hints.items()})
    for name, hint in set_later.items():
        # No sender can have written a field whose type JSON cannot hold.
        with contextlib.suppress(TypeError):
            later_checks[name] = _compile(hint, known)
    return check


def _any_of(checks: list[_Check], value: Any, path: str) -> Any:
    """Takes the member that fits best: the first that fits at all might lack half of the fields."""
    problems, fits = [], []
    for check in checks:
        try:
            fits.append(check(value, path))
        except (ValueError, ArithmeticError) as error:
            problems.append(str(error))
    if not fits:
        raise ValueError("; ".join(problems))
    if len(fits) == 1:
        return fits[0]
    distances = [_distance(value, fit) for fit in fits]
    best = [fit for fit, distance in zip(fits, distances, strict=True) if distance == min(distances)]
    classes = {type(fit).__name__ for fit in best if dataclasses.is_dataclass(fit) or hasattr(fit, "model_dump")}
    if len(classes) > 1:
        raise ValueError(f"{path} fits each of {', '.join(sorted(classes))}; tell them apart by a field with a Literal type")
    return best[0]


def _distance(value: Any, decoded: Any) -> int:
    """How many fields only one of them has, and how many numbers differ."""
    if isinstance(value, dict):
        fields = decoded if isinstance(decoded, dict) else _fields(decoded)
        return len(value.keys() ^ fields.keys()) + sum(_distance(value[key], fields[key]) for key in value.keys() & fields.keys())
    if isinstance(value, list) and isinstance(decoded, list | tuple):
        return sum(map(_distance, value, decoded, strict=False))
    return int(isinstance(decoded, float) and decoded != value)


def _fields(decoded: Any) -> dict[str, Any]:
    if hasattr(decoded, "model_dump"):
        return dict(decoded.model_dump(by_alias=True))
    is_dataclass = dataclasses.is_dataclass(decoded)
    return {field.name: getattr(decoded, field.name, None) for field in dataclasses.fields(decoded)} if is_dataclass else {}


def _one_of(choices: list[tuple[Any, Any]], value: Any, path: str) -> Any:
    for written, choice in choices:
        if type(written) is (float if isinstance(value, Fraction) else type(value)) and written == value:
            return choice
    raise ValueError(f"{path} is none of {[written for written, _ in choices]}")


def _fixed(checks: list[_Check], value: Any, path: str) -> Any:
    if len(_expect(value, path, list)) != len(checks):
        raise ValueError(f"{path} has {len(value)} items, not {len(checks)}")
    return tuple(check(value[index], f"{path}[{index}]") for index, check in enumerate(checks))
