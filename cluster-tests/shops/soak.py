#!/usr/bin/env python3
"""Runs each shop under load while its processes are killed, and audits that every committed order took effect once."""

import argparse
import random
import shutil
import sys
import time
from collections import Counter
from pathlib import Path

from audit import audit, tally
from customers import Customers, is_unknown
from processes import Failure, Stage, staged
from shop import FAULTS, Shop

SHOWN_PROBLEMS = 20


def soak(stage: Stage, rail: Path, launcher: Path, seconds: float, seed: int) -> tuple[str, list[str]]:
    """Returns what happened, and what is wrong."""
    shop, draw = Shop(stage, rail, launcher), random.Random(seed)
    kills: Counter[str] = Counter()
    with Customers(shop.port, seed).shopping() as orders:
        shop.wait_until_it_works(orders)
        end, left = time.monotonic() + seconds, list[str]()
        while time.monotonic() < end or len(kills) < len(FAULTS):
            left = left or draw.sample(list(FAULTS), len(FAULTS))
            fault = left.pop()
            try:
                shop.kill(fault, worker=draw.randrange(2), downtime=draw.uniform(0.5, 3), orders=orders)
            except Failure as failure:
                raise Failure(f"at kill {kills.total() + 1}, of the {fault}: {failure}") from failure
            kills[fault] += 1
    problems = []
    try:
        shop.settle()
    except Failure as failure:
        # The audit says what is left.
        problems.append(str(failure))
    books = shop.books(orders)
    ends = tally(orders, books)
    ends["unanswered"] = sum(all(map(is_unknown, order.checkouts)) for order in orders)
    return f"{len(orders)} orders ({listed(ends)}); kills: {listed(kills)}", problems + audit(orders, books)


def listed(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in counts.items())


def named_launcher(text: str) -> tuple[str, Path]:
    name, _, launcher = text.partition("=")
    if not name or not launcher:
        raise argparse.ArgumentTypeError(f"expected NAME=LAUNCHER, but got {text}")
    return name, Path(launcher).absolute()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rail", type=Path, required=True, metavar="PROGRAM")
    parser.add_argument("--seconds", type=float, default=60, help="of load for each shop, at least (default: 60)")
    parser.add_argument("--seed", type=int, default=1, help="decides the orders and the kills (default: 1)")
    parser.add_argument("--logs", type=Path, metavar="DIR", help="keep the logs of each shop's processes in DIR/NAME")
    parser.add_argument("shops", type=named_launcher, nargs="+", metavar="NAME=LAUNCHER", help="shop.yaml is beside the launcher")
    args = parser.parse_args()
    failed = 0
    for name, launcher in args.shops:
        began = time.monotonic()
        with staged() as stage:
            try:
                summary, problems = soak(stage, args.rail.absolute(), launcher, args.seconds, args.seed)
            except Failure as failure:
                summary, problems = "no audit", [str(failure)]
            if args.logs:
                shutil.copytree(stage.logs, args.logs / name, dirs_exist_ok=True)
        failed += bool(problems)
        print(f"{name}: {'FAILED' if problems else 'ok'} in {time.monotonic() - began:.0f} s, seed {args.seed}: {summary}")
        for problem in problems[:SHOWN_PROBLEMS]:
            print(f"  {problem}")
        if len(problems) > SHOWN_PROBLEMS:
            print(f"  and {len(problems) - SHOWN_PROBLEMS} more")
        sys.stdout.flush()
    print(f"{len(args.shops) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
