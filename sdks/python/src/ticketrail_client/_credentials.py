"""Tokens and certificates, which can change while a program runs."""

import contextlib
import logging
import os
import re
import ssl
from collections.abc import Callable
from pathlib import Path
from time import monotonic

log = logging.getLogger("ticketrail_client")

# How long a credential is used before its source is asked again.
MAX_AGE = 1.0


class Renewable[T]:
    """A value and its source. The last value stays if the source fails: a file may be half written while it is replaced."""

    def __init__(self, source: Callable[[], T]) -> None:
        self._source = source
        self._value = source()
        self._read_at = monotonic()
        self._changed_at: float | None = None
        self._is_failing = False

    def get(self, max_age: float = MAX_AGE) -> T:
        if (now := monotonic()) >= self._read_at + max_age:
            self._read_at = now
            try:
                value = self._source()
            except Exception as error:
                if not self._is_failing:
                    warn_of_source(error)
                self._is_failing = True
            else:
                self._is_failing = False
                if value != self._value:
                    self._value, self._changed_at = value, now
        return self._value

    def changed_since(self, time: float) -> bool:
        """Asks the source now."""
        self.get(0)
        return self._changed_at is not None and self._changed_at >= time


def warn_of_source(error: BaseException) -> None:
    log.warning("the last credentials stay in use: %s: %s", type(error).__name__, error)


def checked_token(token: object) -> str:
    if token == "":
        raise ValueError("expected a token, but it is empty")
    if not isinstance(token, str) or not re.fullmatch("[!-~]*", token):
        raise ValueError("expected a token of visible ASCII characters, but it has a line end, a space or another character")
    return token


def token_file(file: str) -> Callable[[], str]:
    last = ""

    def read() -> str:
        nonlocal last
        # A pipe would block, or be empty, the second time.
        if last and not os.path.isfile(file):
            return last
        try:
            token = Path(file).read_text(encoding="utf-8-sig", errors="replace").strip()
        except OSError as error:
            raise ValueError(f"expected a token in {file!r}, but it cannot be read: {error.strerror}") from None
        if not token:
            raise ValueError(f"expected a token in {file!r}, but the file is empty")
        last = checked_token(token)
        return last

    return read


def tls_files(ca: str, cert: str, key: str) -> Callable[[], ssl.SSLContext]:
    """The function returns the same context for as long as the files are the same."""
    files = [file for file in (ca, cert, key) if file]
    last: tuple[list[bytes], ssl.SSLContext] | None = None

    def read() -> ssl.SSLContext:
        nonlocal last
        contents = []
        with contextlib.suppress(OSError):
            contents = [Path(file).read_bytes() for file in files if os.path.isfile(file)]
        if last is None or (len(contents) == len(files) and contents != last[0]):
            last = contents, _context(ca, cert, key)
        return last[1]

    return read


def _context(ca: str, cert: str, key: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["h2"])
    try:
        context.load_verify_locations(ca) if ca else context.load_default_certs()
    except OSError as error:
        raise ValueError(f"expected CA certificates in {ca!r}, but they cannot be read: {error}") from None
    if cert:
        try:
            # Without a password, OpenSSL would ask for one on the terminal.
            context.load_cert_chain(cert, key, password="")
        except OSError as error:
            raise ValueError(f"expected a certificate in {cert!r} and its key in {key!r}, but {error}") from None
    return context
