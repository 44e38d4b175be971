"""The client of `quickcart company warehouse`. A second request with the same key has no effect."""

import json
import socket
from dataclasses import asdict, dataclass
from pathlib import Path

from ticketrail_client import PermanentError, RetryError

# How many seconds a worker waits for an answer.
PATIENCE = 2


@dataclass
class Line:
    """The CDs of one title in an order. The first line has the number 0."""

    line: int
    order: str
    customer: str
    placed_on: str
    items: int
    cents: int


class Warehouse:
    def __init__(self, folder: Path) -> None:
        self._address = str(folder / "warehouse.sock")

    def hold(self, key: str, line: Line, timeout: float | None) -> None:
        self._ask({"hold": {"key": key, "order": asdict(line), "line": line.line}}, timeout)

    def release(self, key: str, line: Line, timeout: float | None) -> None:
        self._ask({"release": {"key": key, "order": asdict(line), "line": line.line}}, timeout)

    def knows(self, key: str, timeout: float | None) -> bool:
        """Whether CDs are held under this key, or were."""
        return self._ask({"lookup": {"key": key}}, timeout)

    def _ask(self, request: object, timeout: float | None) -> bool:
        """Only a refusal is final. Without an answer, the warehouse may have done what was asked."""
        if timeout == 0:
            raise RetryError("TIMEOUT", "the time was over before the request was sent")
        try:
            with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as reader:
                connection.settimeout(min(timeout or PATIENCE, PATIENCE))
                connection.connect(self._address)
                connection.sendall(json.dumps(request).encode())
                connection.shutdown(socket.SHUT_WR)
                answer = json.load(reader)
        except (OSError, ValueError) as error:
            raise RetryError("NO_ANSWER", f"expected an answer of the warehouse, but got {error!r}") from error
        match answer:
            case {"busy": text}:
                raise RetryError("BUSY", text)
            case {"refused": [code, text]}:
                raise PermanentError(code, text)
        return bool(answer == "yes")
