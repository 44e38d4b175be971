import re
import signal
import subprocess
import sys

import psycopg

from support import ROOT, environment


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)


def test_the_readme(rail_server):
    worker, saga, _ = blocks("sdks/python/README.md", "python")
    rail_server.apply(blocks("sdks/python/README.md", "yaml")[0])
    run = {"env": environment(rail_server), "text": True}
    printed = subprocess.check_output([sys.executable, "-c", saga], timeout=60, **run)
    assert printed == blocks("sdks/python/README.md", "text")[0]
    with subprocess.Popen([sys.executable, "-c", worker], stdout=subprocess.PIPE, **run) as process:
        line = process.stdout.readline()
        process.send_signal(signal.SIGINT)
    assert (line, process.returncode) == ("brewing espresso\n", 0)


def test_the_manual(rail_server, postgres):
    page = "docs/how-to/use-from-python.md"
    rail_server.apply(blocks(page, "yaml")[0])
    with psycopg.connect(f"{postgres} dbname=postgres", autocommit=True) as db:
        db.execute("CREATE DATABASE shop")
    variables = {f"PG{name.upper()}": value for name, value in psycopg.conninfo.conninfo_to_dict(postgres).items()}
    program = "\n".join([*blocks(page, "python"), "test_handlers()", "with Server() as node: test_publishing(node)"])
    printed = subprocess.check_output(
        [sys.executable, "-c", program], env=environment(rail_server, **variables), text=True, timeout=60
    )
    assert "charged for shelf 7 under the key default|order|charge|do|o-1" in printed
