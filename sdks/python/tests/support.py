import json
import os
import re
import time
from pathlib import Path
from typing import Any

import psycopg

ROOT = Path(__file__).resolve().parents[3]


def until(condition, timeout=30):
    deadline = time.monotonic() + timeout
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition did not come true in time"
        time.sleep(0.01)
    return found


def stats(server, queue):
    return json.loads(server.rail("queue", "show", queue, "-o", "json"))["stats"]


def environment(server, **more):
    """For a program that finds its node through TICKETRAIL_ADDR."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("TICKETRAIL_", "PG")) or "_TEST_" in name}
    return {**kept, "TICKETRAIL_ADDR": server.address, **more}


def column(conninfo: str, sql: str) -> list[Any]:
    with psycopg.connect(conninfo) as db:
        return [row[0] for row in db.execute(sql)]


def shown(server: Any, message_id: str) -> Any:
    """A message, as `rail msg get` shows it."""
    return json.loads(server.rail("msg", "get", message_id, "-o", "json"))


def blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
