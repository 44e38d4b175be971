"""The options of clients and workers, checked when they are given."""

import os
import re
import socket
import ssl
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any, TypedDict

from ._bodies import Codec
from ._credentials import Renewable, checked_token, tls_files, token_file
from ._hooks import Hook
from ._time import seconds
from ._tokens import TokenRequest, Tokens

Address = tuple[str, int]
_ADDRESS = re.compile(r"(?:(https?)://)?(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9_.-]+))(?::([0-9]{1,5}))?/?")
_PORTS = {None: 50_000, "http": 80, "https": 443}


class ClientOptions(TypedDict, total=False):
    """The keywords of a client. One that is absent or None comes from the environment.

    An empty one is refused, as is an empty variable. For a token or a file, `"none"` means that there is none.
    """

    namespace: str | None
    """Default: `TICKETRAIL_NAMESPACE`, or `default`."""
    token: str | None
    """Default: `TICKETRAIL_TOKEN`."""
    token_file: str | os.PathLike[str] | None
    """A file with the token, which is read again while the client runs. Default: `TICKETRAIL_TOKEN_FILE`."""
    token_provider: Callable[[TokenRequest], str] | None
    """Returns the token, in place of the other two. It is called at most once a second, and after a refusal, so it should cache.
    After the first time it runs on a thread of its own, and the last token serves meanwhile. It is told when its token was
    refused. If it returns that token again, the refusal stands at once."""
    codec: Codec | None
    """Replaces JSON for all bodies, inputs and outputs but bytes."""
    ca_file: str | os.PathLike[str] | None
    """The CAs to trust, as PEM. Default: `TICKETRAIL_TLS_CA`, or the system's."""
    cert_file: str | os.PathLike[str] | None
    """The client's certificate, as PEM. Default: `TICKETRAIL_TLS_CERT`."""
    key_file: str | os.PathLike[str] | None
    """The key of that certificate. Default: `TICKETRAIL_TLS_KEY`."""
    timeout: float | timedelta | None
    """The deadline of each call, over all its attempts; at most 5 minutes. Default: 30 s."""
    follow_hints: bool | None
    """Whether to go to the leader that a node names, once that address has shown the same cluster id. With False, the client
    connects only to its own addresses, whose nodes forward the calls. Default: `TICKETRAIL_FOLLOW_HINTS`, or True."""
    hooks: Sequence[Hook] | None
    """Run around each send and each handler. The first is the outermost."""


class WorkerOptions(TypedDict, total=False):
    """The keywords of a worker or a participant. Times are seconds or a timedelta."""

    concurrency: int
    """How many handlers run at a time, 1 to 5,000. Default: 8."""
    lease: float | timedelta | None
    """The lease, 1 s to 12 h. It is extended as needed. Default: the queue's."""
    timeout: float | timedelta | None
    """The longest time for a handler. Default: none for a worker, 60 s for a participant."""
    drain: float | timedelta
    """How long running handlers may go on after a stop. Default: 20 s."""
    name: str
    """The worker's name in histories. Default: the host's name and the process id."""
    reuse_threads: bool
    """Whether a thread runs many `def` handlers. That is faster, but they share its thread locals. Default: False."""
    max_overdue: int
    """How many handlers that are past their timeout do not count towards the concurrency, 0 to 5,000. Default: 0."""


def check_keywords(given: Mapping[str, object], known: Any) -> None:
    for name in given:
        if name not in known.__annotations__:
            raise TypeError(f"expected one of the keywords {', '.join(known.__annotations__)}, but got {name!r}")


def parse_address(text: str) -> Address:
    match = _ADDRESS.fullmatch(text.strip())
    port = int(match[4] or _PORTS[match[1]]) if match else 0
    if not match or not 0 < port < 65_536:
        # What precedes an @ may be a password.
        raise ValueError(f"expected an address such as HOST:PORT or https://HOST:PORT, but got {re.sub('.*@', '…@', text)!r}")
    return match[2] or match[3].lower(), port


def format_address(address: Address) -> str:
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _setting(variable: str, keyword: str = "", given: str | os.PathLike[str] | None = None) -> str:
    """Returns "" if it is not set. An empty value is refused: it is what a script or a template leaves of a missing variable."""
    name, value = (variable, os.environ.get(variable)) if given is None else (keyword, os.fspath(given))
    if value is not None and not value.strip():
        raise ValueError(f"{name} is empty; give it a value, or leave it unset")
    return value or ""


def _optional(variable: str, keyword: str, options: Mapping[str, Any]) -> str:
    value = _setting(variable, keyword, options.get(keyword))
    return "" if value == "none" else value


def _token(options: ClientOptions) -> Tokens:
    if provider := options.get("token_provider"):
        return Tokens(lambda request: checked_token(provider(request)), "provider")
    # Either keyword replaces both variables.
    given = {name: value for name in ("token", "token_file") if (value := options.get(name)) is not None}
    both = {"token": "none", "token_file": "none", **given} if given else {}
    token, file = _optional("TICKETRAIL_TOKEN", "token", both), _optional("TICKETRAIL_TOKEN_FILE", "token_file", both)
    if file and not token:
        read = token_file(file)
        return Tokens(lambda _: read(), "file" if os.path.isfile(file) else "fixed")
    return Tokens(lambda _: token and checked_token(token), "fixed")


def _tls(options: ClientOptions, wanted: bool) -> Renewable[ssl.SSLContext] | None:
    ca = _optional("TICKETRAIL_TLS_CA", "ca_file", options)
    cert = _optional("TICKETRAIL_TLS_CERT", "cert_file", options)
    key = _optional("TICKETRAIL_TLS_KEY", "key_file", options)
    if bool(cert) != bool(key):
        raise ValueError("expected a client certificate together with its key, but got only one of them")
    return Renewable(tls_files(ca, cert, key)) if wanted or ca or cert else None


def _follow_hints(given: object) -> bool:
    if isinstance(given, bool):
        return given
    if given is not None:
        raise ValueError(f"expected True or False for follow_hints, but got {given!r}")
    text = _setting("TICKETRAIL_FOLLOW_HINTS") or "true"
    if text.lower() not in ("true", "false", "1", "0"):
        raise ValueError(f"expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but got {text!r}")
    return text.lower() in ("true", "1")


class ClientSettings:
    def __init__(self, addresses: str | Sequence[str] | None, options: ClientOptions) -> None:
        check_keywords(options, ClientOptions)
        if addresses is None:
            addresses = _setting("TICKETRAIL_ADDR") or "127.0.0.1:50000"
        texts = addresses.split(",") if isinstance(addresses, str) else addresses
        if not texts:
            raise ValueError("expected at least one address, but got none")
        self.addresses = list(dict.fromkeys(parse_address(text) for text in texts))
        self.namespace = _setting("TICKETRAIL_NAMESPACE", "namespace", options.get("namespace")) or "default"
        self.token = _token(options)
        self.tls = _tls(options, any(text.strip().startswith("https://") for text in texts))
        self.codec = options.get("codec")
        self.hooks = options.get("hooks") or ()
        timeout = options.get("timeout")
        self.timeout = 30 if timeout is None else seconds("timeout", timeout, 0.001, 300)
        self.follow_hints = _follow_hints(options.get("follow_hints"))


class WorkerSettings:
    def __init__(self, options: WorkerOptions) -> None:
        check_keywords(options, WorkerOptions)
        self.concurrency = options.get("concurrency", 8)
        if not isinstance(self.concurrency, int) or not 1 <= self.concurrency <= 5_000:
            raise ValueError(f"expected a concurrency of 1 to 5000, but got {self.concurrency!r}")
        self.max_overdue = options.get("max_overdue", 0)
        if not isinstance(self.max_overdue, int) or not 0 <= self.max_overdue <= 5_000:
            raise ValueError(f"expected a max_overdue of 0 to 5000, but got {self.max_overdue!r}")
        lease, timeout = options.get("lease"), options.get("timeout")
        self.lease = None if lease is None else seconds("lease", lease, 1, 12 * 3_600)
        self.timeout = None if timeout is None else seconds("timeout", timeout, 0.001)
        # If there is a timeout, from here or from a default, it is at least this.
        self.least_timeout: float = 0
        self.drain = seconds("drain", options.get("drain", 20))
        self.reuse_threads = options.get("reuse_threads", False)
        self._name = options.get("name")
        # Hears of each job whose deadline is set or cleared, on the job's own thread.
        self.on_deadline: Callable[[Any], object] | None = None

    def name(self) -> str:
        return self._name or f"{socket.gethostname()}:{os.getpid()}"
