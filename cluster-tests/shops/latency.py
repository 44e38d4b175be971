#!/usr/bin/env python3
"""Measures the time from an outbox row's commit to its handler, and what the relay costs the commits of the application."""

import argparse
import contextlib
import random
import re
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import Cluster
from postgres import Database, program
from processes import PATIENCE, Failure, Stage, call, environment, run, staged

AIM_MS = 25
# The flags of each relay that is compared.
RELAYS: dict[str, Sequence[str] | None] = {"no relay": None, "--probe 0": ["--probe=0"], "default": []}
ROWS_A_SECOND = 10
STEADY_COMMITS_A_SECOND = 200
CLIENTS = 4
CHECKOUT = """
BEGIN;
INSERT INTO orders DEFAULT VALUES;
INSERT INTO ticketrail_outbox (queue, aggregate, type, body, created_at)
VALUES ('backlog', 'o-' || currval('orders_id_seq'), 'order.placed', repeat('x', 200), clock_timestamp());
COMMIT;
"""


class Bench:
    def __init__(self, stage: Stage, rail: Path, seconds: int) -> None:
        self._stage, self._seconds = stage, seconds
        self._database, self._cluster = Database(stage), Cluster(stage, rail)
        run([rail, "outbox", "install"], {"DATABASE_URL": self._database.url})
        self._database.execute("CREATE TABLE orders (id bigserial PRIMARY KEY)")
        for queue in ("timed", "backlog"):
            self._cluster.rail("queue", "create", queue)
        self._script = stage.folder / "checkout.sql"
        self._script.write_text(CHECKOUT)

    @contextlib.contextmanager
    def _relay(self, flags: Sequence[str] | None) -> Iterator[None]:
        """Empty tables and queues, and a relay with these flags. It must have sent all rows in the end."""
        self._database.execute("TRUNCATE orders, ticketrail_outbox")
        self._cluster.rail("queue", "purge", "backlog", "--yes")
        self._stage.until(
            "the purge to end", lambda: not any(q["ready"] or q["blocked"] for q in self._cluster.json("queue", "ls"))
        )
        self._database.execute("CHECKPOINT")
        if flags is None:
            yield
            return
        relay = self._cluster.start_relay("relay", self._database, *flags)
        self._database.execute("INSERT INTO ticketrail_outbox (queue, body) VALUES ('backlog', 'is the relay at work?')")
        self._wait_until_sent()
        yield
        self._wait_until_sent()
        relay.kill(signal.SIGTERM)

    def _wait_until_sent(self) -> None:
        unsent = "ticketrail_outbox WHERE published_at IS NULL"
        self._stage.until("the relay to send all rows", lambda: self._database.count(unsent) == 0)

    def commit_to_handler(self, flags: Sequence[str] | None) -> list[float]:
        """For each row, the milliseconds from just before its COMMIT until a long poll has returned its message."""
        rows, port = self._seconds * ROWS_A_SECOND, self._cluster.leader().http_port
        pool = ThreadPoolExecutor(1)
        with self._relay(flags):
            received = pool.submit(handle, port, rows)
            pool.shutdown(wait=False)
            committed = self._commit(rows)
            return [(received.result()[row] - at) * 1000 for row, at in enumerate(committed)]

    def _commit(self, rows: int) -> list[float]:
        """Commits rows at random times, so that they fall anywhere between two polls. Each call has the same times."""
        draw, times = random.Random(1), []
        pipe = subprocess.PIPE
        with subprocess.Popen(self._database.psql(), stdin=pipe, stdout=pipe, text=True, env=environment({})) as psql:

            def execute(sql: str) -> None:
                assert psql.stdin and psql.stdout
                print(sql, r"\echo done", file=psql.stdin, flush=True)
                if psql.stdout.readline() != "done\n":
                    raise Failure(f"expected psql to run {sql}")

            for row in range(rows):
                time.sleep(draw.expovariate(ROWS_A_SECOND))
                execute(f"BEGIN; INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('timed', 'o-{row}', '{row}');")
                times.append(time.monotonic())
                execute("COMMIT;")
        return times

    def commit_rate(self, flags: Sequence[str] | None) -> list[float]:
        """Checkouts a second, as fast as they go."""
        return [number(self._pgbench(flags), "tps = ")]

    def commit_time(self, flags: Sequence[str] | None) -> list[float]:
        """The mean milliseconds of a checkout at a steady rate, without its wait for a free client."""
        report = self._pgbench(flags, f"--rate={STEADY_COMMITS_A_SECOND}")
        return [number(report, "latency average = ") - number(report, "schedule lag: avg ")]

    def _pgbench(self, flags: Sequence[str] | None, *more: str) -> str:
        options = ["--no-vacuum", f"--client={CLIENTS}", f"--time={self._seconds}", f"--file={self._script}", *more]
        with self._relay(flags):
            return run([program("pgbench"), *options, self._database.url], seconds=self._seconds + PATIENCE)


def handle(port: int, rows: int) -> dict[int, float]:
    """Receives that many rows, and returns when each came."""
    received: dict[int, float] = {}
    request = {"queue": "timed", "wait": "30s", "maxMessages": 100, "autoAck": True}
    while len(received) < rows:
        status, reply = call(port, "POST", "/ticketrail.v1.QueueService/Receive?text", request)
        now = time.monotonic()
        if status != 200 or not reply.get("deliveries"):
            raise Failure(f"expected {rows} messages, but after {len(received)} got {status} {reply}")
        received |= {int(delivery["message"]["body"]): now for delivery in reply["deliveries"]}
    return received


def number(report: str, label: str) -> float:
    if found := re.search(rf"{label}([0-9.]+)", report):
        return float(found[1])
    raise Failure(f"expected `{label}` from pgbench, but got:\n{report}")


def compare(
    title: str, measure: Callable[[Sequence[str] | None], list[float]], names: list[str], rounds: int
) -> dict[str, float]:
    """Measures with each relay in each round, forwards and backwards in turn. Prints a table, and returns the medians."""
    print(f"\n{title}", flush=True)
    samples: dict[str, list[list[float]]] = {name: [] for name in names}
    for turn in range(rounds):
        for name in reversed(names) if turn % 2 else names:
            samples[name].append(measure(RELAYS[name]))
    medians = {}
    for name, by_round in samples.items():
        values = sorted(value for one in by_round for value in one)
        medians[name] = statistics.median(values)
        tail = f"  p95 {values[len(values) * 95 // 100]:.1f}" if len(values) > rounds else ""
        each = " ".join(f"{statistics.median(one):.2f}" for one in by_round)
        print(f"  {name:<10} median {medians[name]:8.2f}  {medians[name] / medians[names[0]]:4.0%}{tail}  rounds: {each}")
    return medians


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rail", type=Path, required=True, metavar="PROGRAM", help="a release build")
    parser.add_argument("--seconds", type=int, default=10, help="of each measurement (default: 10)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each is made (default: 3)")
    args = parser.parse_args()
    if args.seconds < 1 or args.rounds < 1:
        parser.error("expected --seconds and --rounds of at least 1")
    try:
        with staged() as stage:
            bench, names = Bench(stage, args.rail.absolute(), args.seconds), list(RELAYS)
            title = f"Commit to handler in ms, at {ROWS_A_SECOND} rows a second"
            median = compare(title, bench.commit_to_handler, names[1:], args.rounds)["default"]
            print(f"  the aim of {AIM_MS} ms is {'met' if median <= AIM_MS else 'missed'}")
            if not program("pgbench").exists():
                print("\nskipped the commits: pgbench is not installed")
                return 0
            compare(f"A checkout in ms, at {STEADY_COMMITS_A_SECOND} a second", bench.commit_time, names, args.rounds)
            compare(f"Checkouts a second, of {CLIENTS} clients at full speed", bench.commit_rate, names, args.rounds)
    except Failure as failure:
        print(f"error: {failure}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
