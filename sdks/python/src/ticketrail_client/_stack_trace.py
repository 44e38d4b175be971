"""The stack trace that goes with a failure. It is cut so that the frames where the failure began stay."""

import os
import sys
import traceback

from ._changes import cut

_BYTES = 4 << 10
# Of one frame, or the text of one exception.
_ENTRY_BYTES = 512
# The room for the exceptions that wrap the root cause, if there is not enough for all.
_WRAPPER_BYTES = 1 << 10
_OWN_FRAME = f'  File "{os.path.dirname(__file__)}{os.sep}'
_LINKS = ("\nThe above exception was the direct cause", "\nDuring handling of the above exception")
_GAP = "  ...\n"


def _entries(formatted: list[str]) -> list[str]:
    return [cut(entry, _ENTRY_BYTES).removesuffix("\n") + "\n" for entry in formatted if not entry.startswith(_OWN_FRAME)]


def _tail(entries: list[str], room: int) -> str:
    if len((whole := "".join(entries)).encode()) <= room:
        return whole
    kept = ""
    for entry in reversed(entries):
        if len((_GAP + entry + kept).encode()) > room:
            break
        kept = entry + kept
    return _GAP + kept


def of_error(error: BaseException) -> str:
    # Python prints the root cause first, and the innermost frame of each exception last.
    entries = _entries(traceback.format_exception(error))
    link = next((index for index, entry in enumerate(entries) if entry.startswith(_LINKS)), len(entries))
    root = _tail(entries[:link], _BYTES - min(len("".join(entries[link:]).encode()), _WRAPPER_BYTES))
    return root + _tail(entries[link:], _BYTES - len(root.encode()))


def of_thread(thread: int | None) -> str:
    """Where a handler is that has not ended."""
    frame = None if thread is None else sys._current_frames().get(thread)
    if frame is None:
        return ""
    return _tail(["Stack (most recent call last):\n", *_entries(traceback.format_stack(frame))], _BYTES)
