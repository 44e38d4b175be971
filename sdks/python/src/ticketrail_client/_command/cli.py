"""The command line, which Django's `ticketrail_worker` shares."""

import argparse
import math
import os
import sys
from collections.abc import Mapping
from typing import Any

from .options import Options
from .supervisor import supervise


def _count(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= 1_000:
        raise argparse.ArgumentTypeError(f"expected 1 to 1000, but got {text!r}")
    return int(text)


def _seconds(text: str) -> float:
    try:
        if 0 < (seconds := float(text)) < math.inf:
            return seconds
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"expected a positive number of seconds, but got {text!r}")


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65_535:
        raise argparse.ArgumentTypeError(f"expected HOST:PORT, such as 0.0.0.0:8081, but got {text!r}")
    return host.strip("[]"), int(port)


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--processes", type=_count, default=1, metavar="N", help="how many processes run the workers (default: 1)")
    add("--queue", action="append", default=[], metavar="NAME", help="run only the workers of this queue; can be repeated")
    add("--timeout", type=_seconds, metavar="SECONDS", help="the timeout of workers that have none")
    add(
        "--kill-after",
        type=_seconds,
        default=5,
        metavar="SECONDS",
        help="end the process of a handler that is this far past its timeout (default: 5)",
    )
    add("--health", type=_address, metavar="HOST:PORT", help="serve /livez and /readyz there")
    add("--reload", action="store_true", help="restart when a Python file below the current directory changes")


def run(target: str, parsed: Mapping[str, Any]) -> int:
    """Returns the exit code."""
    names = ("processes", "timeout", "kill_after", "health", "reload")
    return supervise(Options(target=target, queues=tuple(parsed["queue"]), **{name: parsed[name] for name in names}))


def main() -> int:
    parser = argparse.ArgumentParser(prog="ticketrail-worker", description="Runs Ticketrail workers in supervised processes.")
    parser.add_argument("target", metavar="MODULE:NAME", help="a worker, a list of workers, or a function that returns either")
    add_options(parser)
    parsed = parser.parse_args()
    # As for `python -m`.
    sys.path.insert(0, os.getcwd())
    return run(parsed.target, vars(parsed))
