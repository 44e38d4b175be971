import json
import subprocess
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from support import environment
from ticketrail_client import Client, Commit, Failure, Hook, Outgoing, PermanentError, RefusedError, Task
from ticketrail_client.testing import Server


class Named(Hook):
    def __init__(self, name: str, log: list[str]) -> None:
        self.name, self.log = name, log

    def send(self, outgoing: Outgoing) -> Iterator[None]:
        self.log.append(f"{self.name} begins")
        try:
            yield
        except RefusedError:
            self.log.append(f"{self.name} hides")


class Skipping(Hook):
    def send(self, outgoing: Outgoing) -> Iterator[None]:
        if outgoing.destination == "allowed":
            yield


class Deciding(Hook):
    def send(self, outgoing: Outgoing) -> Iterator[None]:
        if outgoing.via == "ack":
            raise PermissionError("no commits")
        yield

    def handle(self, task: Task) -> Generator[None, None, object]:
        if task.type == "skipped":
            return "from the hook"
        try:
            yield
        except KeyError:
            raise RuntimeError("judging") from PermanentError("JUDGED")
        except ZeroDivisionError:
            return "forgiven"
        return None


def test_the_first_hook_is_the_outermost_and_hides_no_failure(server: Server, name: str) -> None:
    log: list[str] = []
    with pytest.raises(RefusedError):
        server.client(hooks=[Named("a", log), Named("b", log)]).topic(name).publish(1)
    assert log == ["a begins", "b begins", "b hides", "a hides"]


def test_a_hook_cannot_skip_a_call_unnoticed(dead_address: str) -> None:
    with pytest.raises(RuntimeError, match=r"Skipping\.send to yield once"):
        Client(dead_address, hooks=[Skipping()]).queue("other").send(1)


def test_a_hook_cannot_undo_a_direct_call(server: Server, name: str, caplog: pytest.LogCaptureFixture) -> None:
    class Late(Hook):
        def send(self, outgoing: Outgoing) -> Iterator[None]:
            yield
            raise RefusedError("of a call that the hook has made")

    assert server.client(hooks=[Late()]).queue(name).send(1).id
    assert "its call has taken effect" in caplog.text


def test_a_hook_without_a_yield_is_refused(dead_address: str) -> None:
    forgetful = type("Forgetful", (Hook,), {"handle": lambda self, task: None})
    with pytest.raises(TypeError, match=r"Forgetful\.handle"):
        Client(dead_address, hooks=[forgetful()])
    with pytest.raises(TypeError, match="an instance"):
        Client(dead_address, hooks=[Skipping])


def test_a_handler_hook_settles_as_a_handler_does(server: Server, name: str) -> None:
    def handle(body: str) -> object:
        return {"plain": lambda: 7, "commit": lambda: Commit().enqueue(name, 1), "divides": lambda: 1 / 0}[body]()

    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h }} }}")
    queue = server.client(hooks=[Deciding()]).queue(name)
    ids = [queue.send(body, type=body).id for body in ("plain", "skipped", "divides", "unknown", "commit")]
    with queue.worker(handle):
        *acked, judged, refused = map(queue.result, ids)
    assert [result.output() for result in acked] == [7, "from the hook", "forgiven"]
    assert judged.failure == Failure(code="JUDGED", text="")
    assert refused.failure.code == "COMMIT" and "no commits" in refused.failure.text
    with pytest.raises(RuntimeError, match="is a dead letter: JUDGED"):
        judged.output()


def test_opentelemetry_gets_spans_and_metrics(server: Server, name: str) -> None:
    # In a process of its own, because providers are set only once.
    program = Path(__file__).with_name("instrumented.py")
    seen = json.loads(subprocess.check_output([sys.executable, program, name], env=environment(server), timeout=60))
    assert seen["spans"] == [
        ["commit", "PRODUCER", "checkout", None, None],
        [f"process {name}", "CONSUMER", "commit", "NO_PRICE", None],
        [f"process {name}", "CONSUMER", f"send {name}", None, None],
        [f"publish {name}", "PRODUCER", "checkout", "TOPIC_NOT_FOUND", None],
        [f"send {name}", "PRODUCER", "checkout", None, None],
        ["start order", "PRODUCER", "checkout", None, True],
    ]
    calls = [["commit", "", 1], ["publish", "TOPIC_NOT_FOUND", 1], ["send", "", 1], ["start", "", 1]]
    assert seen["metrics"] == {
        "messaging.client.sent.messages": calls,
        "messaging.client.operation.duration": calls,
        "messaging.client.consumed.messages": [["process", "", 2]],
        "messaging.process.duration": [["process", "", 1], ["process", "NO_PRICE", 1]],
    }
