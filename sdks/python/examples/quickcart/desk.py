"""What only the demo needs: the ledgers, the store's decisions, and a way to kill a worker between its effect and its ack.

A real worker has none of this.
"""

import contextlib
import json
import os
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from ticketrail_client import Call, TaskError


class Desk:
    def __init__(self, folder: Path, worker: str) -> None:
        self._ledger = folder / f"{worker}.attempts.jsonl"
        self._halts = threading.Semaphore(0)

    def follow_stdin(self) -> None:
        """Takes the demo's commands. When stdin is closed, the demo is gone, and the process ends."""
        # Python aborts at its exit if a thread still holds the buffer of sys.stdin.
        with open(0, "rb", buffering=0) as commands:
            for command in commands:
                if command == b"halt\n":
                    self._halts.release()
        os._exit(1)

    @contextlib.contextmanager
    def recording(self, call: Call) -> Iterator[None]:
        """Writes down how a call ends. After the command `halt`, the next successful one never returns."""
        try:
            yield
        except TaskError as failure:
            self._write(call, failure.code)
            raise
        line = self._write(call, "")
        if self._halts.acquire(blocking=False):
            # The demo reads this line, and then kills the process.
            print(line, flush=True)
            threading.Event().wait()

    def _write(self, call: Call, code: str) -> str:
        attempt = {"order": call.saga.id, "step": call.step, "receive_count": call.task.receive_count, "code": code}
        line = json.dumps({"at_ns": time.clock_gettime_ns(time.CLOCK_MONOTONIC), **attempt})
        with self._ledger.open("a") as ledger:
            ledger.write(line + "\n")
        return line


def shown_orders(folder: Path) -> Iterator[list[str]]:
    """Follows the store's ledger, and yields the orders that are new each time."""
    path = folder / "store.jsonl"
    path.touch()
    rest = b""
    with path.open("rb") as ledger:
        while True:
            *lines, rest = (rest + ledger.read()).split(b"\n")
            entries = []
            for line in lines:
                # A store that was killed may have left half a line.
                with contextlib.suppress(ValueError):
                    entries.append(json.loads(line))
            yield [entry["order"] for entry in entries if entry["effect"] == "held"]
            time.sleep(0.05)


def is_declined(order: str) -> bool:
    """True for 5 of 1,000 orders. With the FNV-1a hash, they are those that the tablet in Rust declines."""
    value = 0xCBF29CE484222325
    for byte in f"declined\0{order}".encode():
        value = (value ^ byte) * 0x100000001B3 % 2**64
    return (value ^ value >> 32) % 1_000 < 5
