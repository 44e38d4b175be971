import signal
import subprocess
import sys
from pathlib import Path

import psycopg

from support import blocks, column, environment
from ticketrail_client.testing import Server


def test_the_readme(rail_server):
    worker, _ = blocks("sdks/python/README.md", "python")
    run = {"env": environment(rail_server), "text": True}
    with subprocess.Popen([sys.executable, "-c", worker], stdout=subprocess.PIPE, **run) as process:
        line = process.stdout.readline()
        process.send_signal(signal.SIGINT)
    assert (line, process.returncode) == ("brewing espresso\n", 0)


def test_the_tutorial(rail_server: Server, tmp_path: Path) -> None:
    (tmp_path / "cafe.yaml").write_text(blocks("docs/tutorial/first-saga.md", "yaml")[0])
    rail_server.rail("saga", "apply", str(tmp_path / "cafe.yaml"))
    cafe = rail_server.client().saga("cafe")
    cafe.start("o-2", {"drink": "tea"})
    [program] = blocks("docs/tutorial/first-saga-python.md", "python")
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, env=environment(rail_server)) as process:
        try:
            ended = cafe.wait("o-2")
        finally:
            process.send_signal(signal.SIGINT)
        verbs = [line.split()[1] for line in process.stdout]
    assert ended and ended.phase == "compensated"
    assert (verbs, process.returncode) == ([b"reserved", b"held", b"gave", b"released"], 0)


def test_the_manual(rail_server, postgres):
    page = "docs/how-to/use-from-python.md"
    rail_server.apply(blocks(page, "yaml")[0])
    with psycopg.connect(f"{postgres} dbname=postgres", autocommit=True) as db:
        db.execute("CREATE DATABASE shop")
    with psycopg.connect(f"{postgres} dbname=shop") as db:
        db.execute("CREATE TABLE orders (id text)")
    variables = {f"PG{name.upper()}": value for name, value in psycopg.conninfo.conninfo_to_dict(postgres).items()}
    program = "\n".join(
        [*blocks(page, "python"), "test_handlers()", "with Server() as node: test_a_reminder(node); test_publishing(node)"]
    )
    printed = subprocess.check_output(
        [sys.executable, "-c", program], env=environment(rail_server, **variables), text=True, timeout=60
    )
    assert "charged for shelf 7 under the key default|order|charge|do|o-1" in printed
    assert column(f"{postgres} dbname=shop", "SELECT type FROM ticketrail_outbox ORDER BY id") == ["start", "send"]
