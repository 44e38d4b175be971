"""The project's client and outbox, as the setting `TICKETRAIL` describes them."""

import functools
from typing import Any

from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.db import DEFAULT_DB_ALIAS, connections
from django.utils.module_loading import import_string

from .. import _limits
from .._client import Client
from .._outbox import Outbox
from .._settings import ClientOptions
from ._databases import Innermost

_OF_CLIENT = [name.upper() for name in ClientOptions.__annotations__]
_KEYS = ["ADDRESSES", *_OF_CLIENT, "DATABASE", "MAX_BODY_BYTES", "WORKERS"]


def configured() -> dict[str, Any]:
    given = dict(getattr(settings, "TICKETRAIL", {}))
    if unknown := given.keys() - _KEYS:
        raise ImproperlyConfigured(f"expected the keys {', '.join(_KEYS)} in TICKETRAIL, but got {min(unknown)!r}")
    return given


def database(using: str | None = None) -> str:
    return using or str(configured().get("DATABASE", DEFAULT_DB_ALIAS))


def imported(value: Any) -> Any:
    return import_string(value) if isinstance(value, str) else value


def _instance(value: Any) -> Any:
    found = imported(value)
    return found() if isinstance(found, type) else found


@functools.cache
def _client() -> Client:
    given = configured()
    options: Any = {name.lower(): given[name] for name in _OF_CLIENT if name in given}
    options["hooks"] = [_instance(hook) for hook in given.get("HOOKS") or ()]
    options["codec"] = _instance(given.get("CODEC"))
    options["token_provider"] = imported(given.get("TOKEN_PROVIDER"))
    return Client(given.get("ADDRESSES"), **options)


def get_client() -> Client:
    """The project's client. Call this where you need it, so that tests can replace the settings."""
    return _client()


def outbox(using: str | None = None) -> Outbox:
    """The outbox in the open `transaction.atomic` block of a database, by default that of `TICKETRAIL["DATABASE"]`.

    Unless you name the database, a call raises RuntimeError if your innermost open block is of another one.
    """
    connection = connections[database(using)]
    max_body_bytes = configured().get("MAX_BODY_BYTES", _limits.BODY)
    return get_client().outbox(connection if using else Innermost(connection), max_body_bytes=max_body_bytes)


def _forget_client(*, setting: str, **_: object) -> None:
    if setting == "TICKETRAIL":
        _client.cache_clear()


setting_changed.connect(_forget_client)


def check_settings(**_: object) -> list[Any]:
    try:
        alias = database()
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="ticketrail.E001")]
    if alias not in connections:
        return [checks.Error(f"expected one of DATABASES in TICKETRAIL['DATABASE'], but got {alias!r}", id="ticketrail.E002")]
    if (vendor := connections[alias].vendor) != "postgresql":
        text = f"the outbox and the inbox need PostgreSQL, but the database {alias!r} is {vendor}"
        return [checks.Warning(text, id="ticketrail.W001")]
    return []
