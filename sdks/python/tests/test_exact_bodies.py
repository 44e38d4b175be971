"""The handler gets what was sent, or somebody gets an error."""

import functools
import uuid
from dataclasses import dataclass, field
from decimal import Decimal

import pytest
from pydantic import BaseModel, SecretStr

from ticketrail_client import Call, Commit, Output, PermanentError, _bodies
from ticketrail_client.testing import run_handler


@dataclass
class Charge:
    cents: int


@dataclass
class Refund:
    cents: int
    reason: str = ""


@dataclass
class Tip:
    cents: int


@dataclass
class Payment:
    amount: Decimal
    key: uuid.UUID = field(init=False, default_factory=uuid.uuid4)


class Transfer(BaseModel):
    amount: Decimal


class Hook(BaseModel):
    word: SecretStr


def there_and_back(kind, value):
    return _bodies.decoder(kind)(*_bodies.encode(value))


@pytest.mark.parametrize("kind", [Charge | Refund, Refund | Charge])
def test_a_union_gives_the_member_that_was_sent(kind):
    for value in (Charge(5), Refund(5, "broken")):
        assert there_and_back(kind, value) == value


def test_members_that_cannot_be_told_apart_are_refused():
    with pytest.raises(ValueError, match="fits each of Charge, Tip"):
        there_and_back(Charge | Tip, Tip(5))


@pytest.mark.parametrize("digits", ["1.000000000000000001", "1234567890123456.7"])
def test_a_decimal_keeps_its_digits(digits):
    assert there_and_back(Payment, f'{{"amount": {digits}}}'.encode()).amount == Decimal(digits)


def test_a_long_number_is_exact_in_a_decimal_and_a_double_in_a_dict():
    body = b'{"amount": 1.000000000000000001, "share": 0.10000000000000001}'
    assert there_and_back(Transfer, body).amount == Decimal("1.000000000000000001")
    assert there_and_back(dict, body) == {"amount": 1.0, "share": 0.1}


def test_a_field_outside_the_constructor_arrives():
    payment = Payment(Decimal(1))
    assert there_and_back(Payment, payment) == payment


def test_a_masked_secret_is_not_sent():
    with pytest.raises(TypeError, match="SecretStr of Hook is masked"):
        _bodies.encode(Hook(word="example"))


class Shouting:
    content_type = "text/x-loud"

    def encode(self, value):
        return value.upper().encode()

    def decode(self, body, kind):
        return kind(body.decode().lower())


def test_a_codec_replaces_json_in_commits_too():
    codec = Shouting()
    assert _bodies.decoder(str, codec)(*_bodies.encode("tea", codec)) == "tea"
    commit = Commit().enqueue("next", "a").publish("news", "b", content_type="text/own").start("order", "1", "c")
    request = commit.cancel("order", "2").signal("order", "1", "paid", "d")._request("shop", codec)
    message, event, start = request.enqueue[0].message, request.publish[0].event, request.saga[0].start
    assert [message.body, event.body, start.input, request.saga[2].complete.output] == [b"A", b"B", b"C", b"D"]
    assert [message.content_type, event.content_type, start.content_type] == ["text/x-loud", "text/own", "text/x-loud"]
    assert Commit(codec).enqueue("next", "tea")._request("shop", None).enqueue[0].message.body == b"TEA"


def test_a_commit_keeps_each_value_as_it_was_added() -> None:
    commit, body = Commit(), {"lines": [1]}
    commit.enqueue("next", body)
    body["lines"].append(2)
    commit.enqueue("next", body)
    assert [change.body for change in run_handler(lambda _: commit, 1).commit] == [{"lines": [1]}, {"lines": [1, 2]}]


def test_a_handler_is_tested_with_its_codec() -> None:
    class Reversing:
        content_type = "text/x-reversed"

        def encode(self, value: str) -> bytes:
            return value[::-1].encode()

        def decode(self, body: bytes, kind: object) -> str:
            return body.decode()[::-1]

    def undo(input: str, call: Call) -> Output:
        call.task.report_progress("ij")
        seen = input + call.output("first") + call.own_output() + call.task.earlier_progress()
        return Output(f"{seen} {call.task.content_type}", Commit().enqueue("next", "kl").enqueue("next", b"mn"))

    given = {"outputs": {"first": "cd"}, "own_output": "ef", "earlier_progress": "gh"}
    handled = run_handler(undo, "ab", codec=Reversing(), step="second", undo=True, **given)
    assert (handled.output, handled.progress) == ("abcdefgh text/x-reversed", "ij")
    assert [change.body for change in handled.commit] == ["kl", "nm"]


def test_a_codec_decodes_the_outputs_of_a_saga(server, name):
    server.apply(f"sagas: {{ {name}: {{ deadline: 1h, steps: [{{ name: a, signal: true }}] }} }}")
    with server.client(codec=Shouting()) as client:
        client.saga(name).start("1", "order")
        client.saga(name).signal("1", "a", "tea")
        saga = client.saga(name).wait("1")
    assert (saga.outputs["a"], saga.output("a", str)) == (b"TEA", "tea")


def test_a_coroutine_behind_a_decorator_is_awaited():
    async def charge(body):
        raise PermanentError("DECLINED")

    @functools.wraps(charge)
    def decorated(body):
        return charge(body)

    assert run_handler(decorated, {}).code == "DECLINED"
