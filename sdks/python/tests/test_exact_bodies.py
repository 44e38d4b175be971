"""The handler gets what was sent, or somebody gets an error."""

import functools
import uuid
from dataclasses import dataclass, field
from decimal import Decimal

import pytest
from pydantic import BaseModel, SecretStr

from ticketrail_client import Commit, PermanentError, _bodies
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
    assert Commit(codec).enqueue("next", "tea")._request("shop", codec).enqueue[0].message.body == b"TEA"
    with pytest.raises(TypeError, match=r"Commit\(codec\)"):
        Commit().enqueue("next", "tea")._request("shop", codec)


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
