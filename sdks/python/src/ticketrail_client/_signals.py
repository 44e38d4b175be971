"""Ctrl-C and SIGTERM, for the workers that ask for them. Several may run on one loop, and end in any order.

A loop's `add_signal_handler` would be deaf while a handler blocks, and could hear the signals of a forked child.
"""

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

_listeners: list[Callable[[], None]] = []
_before: dict[int, Any] = {}


def _heard(number: int, frame: object) -> None:
    for listener in list(_listeners):
        listener()


def _restore() -> None:
    _listeners.clear()
    while _before:
        number, handler = _before.popitem()
        if signal.getsignal(number) is _heard:
            signal.signal(number, handler or signal.SIG_DFL)


@contextlib.contextmanager
def listen(listener: Callable[[], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        raise ValueError("expected signals=True on the main thread, but this is another one; call stop() instead")
    _listeners.append(listener)
    if not _before:
        _before.update({number: signal.signal(number, _heard) for number in (signal.SIGINT, signal.SIGTERM)})
    try:
        yield
    finally:
        if listener in _listeners:
            _listeners.remove(listener)
        if not _listeners:
            _restore()


# A child that a handler has forked has no worker to stop, and must die of SIGTERM as usual.
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_restore)
