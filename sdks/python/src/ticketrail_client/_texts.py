"""Arguments that must be text. protobuf refuses an int or a UUID too, but does not say which argument it was."""

from collections.abc import Iterable, Mapping
from typing import Any

_KEYWORDS = ("group", "dedup_id", "type", "content_type", "id", "aggregate_id", "queue", "topic", "saga", "time_zone")
# The server takes an empty one for none, which would lift a protection or mean UTC.
_NEVER_EMPTY = ("group", "dedup_id", "id", "aggregate_id", "time_zone")


def _require(what: str, value: object) -> None:
    # protobuf also takes UTF-8.
    if not isinstance(value, str | bytes):
        raise TypeError(f"expected a str as {what}, but got {type(value).__name__}; convert it with str()")


def require(**arguments: object) -> None:
    """None passes: it means that the argument is absent."""
    for name, value in arguments.items():
        if value is not None:
            _require(f"`{name}`", value)


def require_in(options: Mapping[str, Any]) -> None:
    """Checks the keywords of a message, an event, a start or a schedule."""
    require(**{name: value for name, value in options.items() if name in _KEYWORDS})
    for name in _NEVER_EMPTY:
        if options.get(name) in ("", b""):
            raise ValueError(f"`{name}` is empty; give it a value, or pass None")
    for name in ("headers", "tags"):
        if isinstance(pairs := options.get(name), Mapping):
            for key, value in pairs.items():
                _require(f"a key of `{name}`", key)
                _require(f"`{name}[{key!r}]`", value)


def search_keys(given: Iterable[str] | None) -> list[str] | None:
    if given is None:
        return None
    keys = list(given) if isinstance(given, Iterable) and not isinstance(given, str) else [given]
    for key in keys:
        _require("each of `search_keys`", key)
    return keys
