"""Progress and stack traces."""

import pytest

from support import shown, stats, until
from ticketrail_client import Client, Task, _stack_trace
from ticketrail_client.testing import Server, run_handler


def test_a_stop_keeps_the_progress_for_the_next_attempt(client: Client, name: str) -> None:
    found = []

    def export(body: object, task: Task) -> None:
        found.append(task.earlier_progress(list[int]))
        task.report_progress([task.receive_count])
        worker.stop()
        if task.receive_count == 1:
            task.wait_for_stop(30)

    client.queue(name).send(1)
    ends = []
    for drain in (0, 30):
        worker = client.queue(name).worker(export, drain=drain, concurrency=1)
        worked = worker.run()
        ends.append((worked.released, worked.acked))
    assert (found, ends) == ([None, [1]], [(1, 0), (0, 1)])


@pytest.mark.parametrize(("progress", "verdict"), [(b"x" * 1_024, "ack"), (b"x" * 1_025, "retry"), (None, "retry")])
def test_a_progress_has_up_to_1_kib(progress: object, verdict: str) -> None:
    handled = run_handler(lambda _, task: task.report_progress(progress), 1)
    assert (handled.verdict, handled.progress) == (verdict, progress if verdict == "ack" else None)


def test_a_long_stack_trace_keeps_where_the_failure_began() -> None:
    def ping(depth: int) -> None:
        pong(depth)

    def pong(depth: int) -> None:
        if depth == 0:
            raise KeyError("障" * 5_000)
        ping(depth - 1)

    try:
        try:
            ping(100)
        except KeyError as error:
            raise RuntimeError("charging \ud800") from error
    except RuntimeError as error:
        trace = _stack_trace.of_error(error)
    assert 3_000 < len(trace.encode()) <= 4_096
    assert 'raise KeyError("障" * 5_000)' in trace and trace.endswith("RuntimeError: charging ?\n")


def test_a_timeout_shows_where_the_handler_was(server: Server, client: Client, name: str) -> None:
    def hangs_here(body: object) -> None:
        worker.stop()
        until(lambda: stats(server, name)["failed"])

    sent = client.queue(name).send(1)
    worker = client.queue(name).worker(hangs_here, timeout=1, concurrency=1)
    worker.run()
    trace = str(shown(server, sent.id))
    assert "in hangs_here" in trace and "_handler.py" not in trace
