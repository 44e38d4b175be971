import asyncio
import concurrent.futures
import pickle
import sys
from types import SimpleNamespace

import pytest

from ticketrail_client import (
    Call,
    Commit,
    DependencyUnavailableError,
    NoEffectError,
    Output,
    PermanentError,
    RefusedError,
    RetryError,
)
from ticketrail_client.testing import Change, Handled, run_handler, run_handler_async


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (KeyError("x"), Handled(verdict="retry", code="KeyError", text="'x'")),
        (SystemExit(3), Handled(verdict="retry", code="SystemExit", text="3")),
        (OSError("bad \udcff name"), Handled(verdict="retry", code="OSError", text="bad ? name")),
        (RetryError("€" * 99, "€" * 999), Handled(verdict="retry", code="€" * 85, text="€" * 170)),
        (PermanentError("A", "b"), Handled(verdict="permanent", code="A", text="b")),
        (NoEffectError("A", "b"), Handled(verdict="no_effect", code="A", text="b")),
        (DependencyUnavailableError("down", code="503"), Handled(verdict="unavailable", code="503", text="down")),
    ],
)
def test_errors_become_verdicts(error, expected):
    def handler(body):
        raise error

    assert run_handler(handler, 1) == expected


def test_a_large_output_is_final_except_in_a_saga():
    assert run_handler(lambda _: b"x" * 65_536, 1).verdict == "ack"
    assert run_handler(lambda _: b"x" * 65_537, 1).verdict == "permanent"
    assert run_handler(lambda _: b"x" * 65_537, 1, step="pay").verdict == "retry"


def test_an_output_that_is_not_json_ends_the_message():
    handled = run_handler(lambda _: object(), 1)
    assert (handled.verdict, handled.code) == ("permanent", "OUTPUT")


@pytest.mark.parametrize(
    "commit",
    [
        Commit().enqueue("next", object()),
        Commit().publish("news", float("nan")),
        Commit().start("order", "o-1", (line for line in "ab")),
        Commit().signal("order", "o-1", "paid", object()),
    ],
)
def test_a_commit_that_cannot_be_encoded_is_final_except_in_a_saga(commit: Commit, caplog: pytest.LogCaptureFixture) -> None:
    ends = [run_handler(lambda _: commit, 1), run_handler(lambda _: commit, 1, step="pay")]
    assert [(end.verdict, end.code) for end in ends] == [("permanent", "COMMIT"), ("retry", "COMMIT")]
    assert [record.levelname for record in caplog.records] == ["WARNING"] * 2


@pytest.mark.parametrize(
    ("add", "kind"),
    [
        (lambda: Commit().enqueue("next", 1, dedup="o-1"), TypeError),
        (lambda: Commit().publish("news", 1, id=""), ValueError),
        (lambda: Commit().start("order", "o-1", 1, priority=10), ValueError),
        (lambda: Commit().signal("order", 1, "paid"), TypeError),
    ],
)
def test_a_commit_with_a_bad_option_is_final_except_in_a_saga(add, kind, caplog):
    def wraps(body):
        try:
            add()
        except kind as error:
            raise RuntimeError("shipping") from error

    def decides(body):
        try:
            add()
        except kind as error:
            raise RetryError("MINE") from error

    ends = [run_handler(lambda _: add(), 1), run_handler(wraps, 1), run_handler(lambda _: add(), 1, step="pay")]
    assert [(end.verdict, end.code) for end in ends] == [("permanent", "COMMIT"), ("permanent", "COMMIT"), ("retry", "COMMIT")]
    assert [record.levelname for record in caplog.records] == ["WARNING"] * 3
    assert run_handler(decides, 1).code == "MINE"


def test_djangos_connections_are_refreshed_for_a_def_handler_that_returns_a_coroutine(monkeypatch):
    log = []

    def sync_to_async(function):
        return lambda: asyncio.to_thread(function)

    async def query():
        log.append("queried")

    monkeypatch.setitem(sys.modules, "django.db", SimpleNamespace(close_old_connections=lambda: log.append("refreshed")))
    monkeypatch.setitem(sys.modules, "asgiref.sync", SimpleNamespace(sync_to_async=sync_to_async))
    assert run_handler(lambda _: query(), 1).verdict == "ack"
    assert log == ["refreshed", "queried"]


def test_a_call_has_its_keys_and_outputs():
    async def undo(item: str, call: Call):
        assert (call.forward_key, call.idempotency_key) == ("default|order|take[3]|do|o-1", "default|order|take[3]|undo|o-1")
        assert (call.item_index, call.own_output(int), call.output("first"), call.output("other")) == (3, 7, [1], None)
        return Commit().cancel("order", "o-2").signal("order", "o-3", "paid", 5)

    options = {
        "definition": "order",
        "saga_id": "o-1",
        "step": "take[3]",
        "undo": True,
        "own_output": 7,
        "outputs": {"first": [1]},
    }
    changes = (Change(kind="cancel", target="order/o-2"), Change(kind="signal", target="order/o-3", body=5))
    assert run_handler(undo, "tea", **options) == Handled(verdict="ack", commit=changes)
    assert asyncio.run(run_handler_async(undo, "tea", **options)) == Handled(verdict="ack", commit=changes)


@pytest.mark.parametrize(
    "error",
    [RefusedError("full", reason="QUEUE_FULL"), RetryError("A", "b", delay=2), DependencyUnavailableError("x", code="503")],
)
def test_errors_cross_process_borders(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


@pytest.mark.parametrize("hidden", [Output(1), Commit().enqueue("next", 1), concurrent.futures.Future()])
def test_work_and_commits_are_refused_at_any_depth(hidden: object) -> None:
    output = {"a": [(hidden,)]}
    handled = run_handler(lambda _: output, 1)
    assert (handled.verdict, handled.code) == ("permanent", "OUTPUT")
    assert f"expected data, but it has a {type(hidden).__name__}" in handled.text


def test_an_output_that_contains_itself_ends_the_message() -> None:
    cycle: list[object] = []
    cycle.append(cycle)
    assert run_handler(lambda _: cycle, 1).code == "OUTPUT"


def test_an_error_as_the_output_of_a_commit_is_raised() -> None:
    both = Output(RetryError("BUSY", "later"), Commit().enqueue("next", 1))
    assert run_handler(lambda _: both, 1) == Handled(verdict="retry", code="BUSY", text="later")
