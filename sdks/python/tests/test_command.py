import http.client
import json
import os
import re
import signal
from pathlib import Path
from typing import Any

import pytest

from commands import running
from support import shown, stats, until
from ticketrail_client import Client
from ticketrail_client.testing import Server

PROGRAM = """
import ctypes, os, time
from ticketrail_client import AsyncClient, Client, MemoryInbox

def handle(body: str, task):
    if body == "hangs" and task.receive_count == 1:
        time.sleep(600)
    if body == "holds the GIL" and not os.path.exists("held"):
        open("held", "w").close()
        ctypes.PyDLL(None).sleep(600)
    if body == "waits" and task.receive_count == 1:
        task.wait_for_stop(600)
        raise InterruptedError
    while body == "drains" and not os.path.exists("gate"):
        time.sleep(0.01)
    return os.getpid()

async def handle_async(body):
    return os.getpid()

name = os.environ["QUEUE"]

def workers():
    return [
        Client().queue(name).worker(handle),
        Client().queue(name + ".long").worker(handle, timeout=600),
        AsyncClient().queue(name + ".async").worker(handle_async),
    ]

def with_inboxes():
    from ticketrail_client.postgres import PostgresInbox
    steps = Client().participant(MemoryInbox())
    steps.step(name + ".step")(lambda _, call: call.task.time_left)
    return [steps, Client().queue(name).worker(lambda _, task, db: task.time_left, inbox=PostgresInbox(os.environ["URL"]))]
"""
COMMAND = ("-m", "ticketrail_client", "program:workers")


@pytest.fixture(autouse=True)
def program(server: Server, tmp_path: Path, name: str) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    kept = "{ outcome_retention: 1h, backoff_base: 1ms }"
    server.apply(f"queues: {{ {name}: {kept}, {name}.long: {kept}, {name}.async: {kept} }}")


def probe(folder: Path, path: str) -> tuple[int, Any]:
    port = until(lambda: re.search(r"health probe is at http://127.0.0.1:(\d+)", (folder / "log").read_text()))[1]
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=30)
    connection.request("GET", path)
    with connection.getresponse() as response:
        return response.status, json.load(response)


def is_gone(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


def test_processes_work_answer_probes_and_drain(server: Server, client: Client, tmp_path: Path, name: str) -> None:
    with running(server, tmp_path, *COMMAND, "--processes", "2", "--health", "127.0.0.1:0", QUEUE=name) as command:
        until(lambda: probe(tmp_path, "/readyz") == (200, {"processes": ["working", "working"]}))
        queue = client.queue(f"{name}.async")
        assert queue.result(queue.send(1).id).output() != command.pid
        client.queue(name).send("drains")
        until(lambda: stats(server, name)["leased"])
        # As Ctrl-C does.
        os.killpg(command.pid, signal.SIGINT)
        until(lambda: probe(tmp_path, "/readyz")[0] == 503)
        assert [probe(tmp_path, path)[0] for path in ("/livez", "/")] == [200, 404]
        (tmp_path / "gate").touch()
        assert command.wait(30) == 0
    assert [stats(server, name)[count] for count in ("acked", "failed")] == [1, 0]


def test_a_handler_past_its_timeout_ends_with_its_process(server: Server, client: Client, tmp_path: Path, name: str) -> None:
    queue, other = client.queue(name), client.queue(f"{name}.long")
    with running(server, tmp_path, *COMMAND, "--timeout", "1", "--kill-after", "0.1", QUEUE=name):
        first = other.result(other.send("quick").id).output()
        neighbour = other.send("waits")
        until(lambda: other.counts().leased)
        # Its backoff keeps it from the process that is about to end.
        hung = queue.send("hangs", backoff_base=3_600, backoff_cap=3_600)
        until(lambda: is_gone(first))
        assert other.result(neighbour.id).output() != first
    assert (stats(server, other.name)["failed"], stats(server, name)["failed"]) == (0, 1)
    assert "TIMEOUT" in str(shown(server, hung.id))


def test_a_process_that_is_ended_settles_its_counted_leases(server: Server, client: Client, tmp_path: Path, name: str) -> None:
    limited = "{ max_leased: 5, lease: 10m }"
    server.apply(f"queues: {{ {name}: {limited}, {name}.long: {limited} }}")
    other = client.queue(f"{name}.long")
    other.send("hangs")
    with running(server, tmp_path, *COMMAND, "--timeout", "1", "--kill-after", "0.1", QUEUE=name):
        until(lambda: other.counts().leased)
        hung = client.queue(name).send("hangs", max_attempts=1)
        until(lambda: stats(server, other.name)["acked"])
    assert stats(server, other.name)["failed"] == 0 and "TIMEOUT" in str(shown(server, hung.id))


def test_a_program_releases_its_counted_leases_at_its_exit(server: Server, client: Client, tmp_path: Path, name: str) -> None:
    server.apply(f"queues: {{ {name}: {{ max_leased: 5, lease: 10m }} }}")
    client.queue(name).send(1)
    script = "from program import *; (w := Client().queue(name).worker(lambda _: w.stop() or time.sleep(600), drain=0)).run()"
    with running(server, tmp_path, "-c", script, QUEUE=name) as process:
        assert process.wait(60) == 0
    until(lambda: stats(server, name)["ready"])
    assert stats(server, name)["failed"] == 0


def test_a_handler_that_holds_the_gil_is_killed(server: Server, client: Client, tmp_path: Path, name: str) -> None:
    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h, backoff_base: 1ms, lease: 2s }} }}")
    sent = client.queue(name).send("holds the GIL")
    with running(server, tmp_path, *COMMAND, "--queue", name, "--timeout", "1", "--kill-after", "0.1", QUEUE=name):
        replacement = client.queue(name).result(sent.id).output()
    killed = re.search(r"a handler in process (\d+) is", (tmp_path / "log").read_text())
    assert killed and is_gone(int(killed[1])) and replacement != int(killed[1])
    assert stats(server, name)["failed"] >= 1


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [(["program:name"], "expected workers or participants"), (["program:workers", "--queue", "typo"], "the queue typo")],
)
def test_a_program_that_cannot_work_ends_the_command(
    server: Server, tmp_path: Path, name: str, arguments: list[str], cause: str
) -> None:
    with running(server, tmp_path, "-m", "ticketrail_client", *arguments, QUEUE=name) as command:
        assert command.wait(60) == 1
    assert cause in (tmp_path / "log").read_text()


def test_the_timeout_replaces_the_default_of_an_inbox(
    server: Server, client: Client, tmp_path: Path, name: str, rail_database_url: str
) -> None:
    server.apply(f"saga: {name}\ndeadline: 1h\nsteps: [{{ name: a, queue: {name}.step }}]")
    queue, saga = client.queue(name), client.saga(name)
    saga.start("1", {})
    with running(server, tmp_path, *COMMAND[:2], "program:with_inboxes", "--timeout", "300", QUEUE=name, URL=rail_database_url):
        assert min(queue.result(queue.send(1).id).output(), saga.wait("1").output("a")) > 60
