"""The validators and constraints of a Pydantic model see exact numbers."""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import pydantic
import pytest
from pydantic import AfterValidator, AliasChoices, AliasPath, BaseModel, BeforeValidator, Field, PlainValidator, WrapValidator

from ticketrail_client import _bodies

LONG = "1.234567890123456789"
EXACT, DOUBLE = Decimal(LONG), float(LONG)


def read(kind: Any, text: str) -> Any:
    """`#` stands for the long fraction."""
    return _bodies.decoder(kind)(text.replace("#", LONG).encode(), "")


class Pair(NamedTuple):
    exact: Decimal
    double: float


@dataclass
class Line:
    net: Decimal


class Entry(TypedDict):
    type: Decimal


class Tree(BaseModel):
    default: Decimal
    children: list[Tree] = []


class Priced(BaseModel):
    kind: Literal["priced"]
    value: Decimal


class Measured(BaseModel):
    kind: Literal["measured"]
    value: Any


class Extras(BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, Decimal]
    share: float


class Open(BaseModel, extra="allow"):
    net: Decimal = Field(Decimal(0), alias="netAmount")


class Counted(BaseModel):
    count: int


def unchanged(value: Any) -> Any:
    return value


CENTS = Annotated[Decimal, Field(decimal_places=2)]
TAGGED = '[{"kind":"priced","value":#},{"kind":"measured","value":#}]'
# The field's type, its JSON, and what is read.
FIELDS: dict[str, tuple[Any, str, Any]] = {
    "negated": (Annotated[Decimal, AfterValidator(lambda number: -number)], "#", -EXACT),
    "abs": (Annotated[Decimal, AfterValidator(abs)], "-#", EXACT),
    "gt": (Annotated[Decimal, Field(gt=1)], "1.000000000000000001", Decimal("1.000000000000000001")),
    "max-digits": (Annotated[Decimal, Field(max_digits=18, decimal_places=2)], "9" * 16 + ".99", Decimal("9" * 16 + ".99")),
    "beyond-a-double": (Decimal, "1e999", Decimal("1e999")),
    "optional": (Decimal | None, "#", EXACT),
    "or-float": (Decimal | float, "#", DOUBLE),
    "or-integer": (int | Decimal, "#", EXACT),
    "integer-or-float": (int | float, "1.0000000000000000001", 1.0),
    "converted-before": (Annotated[Decimal, BeforeValidator(lambda number: Decimal(str(number)))], "#", EXACT),
    "converted-alone": (Annotated[Decimal, PlainValidator(lambda number: Decimal(str(number)))], "#", EXACT),
    "tuple": (tuple[float, Decimal], "[#,#]", (DOUBLE, EXACT)),
    "long-tuple": (tuple[Decimal, ...], "[#,#]", (EXACT, EXACT)),
    "sequence": (Sequence[Decimal], "[#]", [EXACT]),
    "set": (frozenset[Decimal], "[#]", frozenset([EXACT])),
    "dict": (dict[str, list[Decimal]], '{"a":[#]}', {"a": [EXACT]}),
    "NamedTuple": (Pair, "[#,#]", Pair(EXACT, DOUBLE)),
    "dataclass": (Line, '{"net":#}', Line(EXACT)),
    "TypedDict": (Entry, '{"type":#}', {"type": EXACT}),
    "root": (pydantic.RootModel[list[Decimal]], "[#]", pydantic.RootModel[list[Decimal]]([EXACT])),
    "recursive": (Tree, '{"default":#,"children":[{"default":#}]}', Tree(default=EXACT, children=[Tree(default=EXACT)])),
    "extras": (Extras, '{"share":#,"tax":#}', Extras(share=DOUBLE, tax=EXACT)),
    "tagged": (
        list[Annotated[Priced | Measured, Field(discriminator="kind")]],
        TAGGED,
        [Priced(kind="priced", value=EXACT), Measured(kind="measured", value=DOUBLE)],
    ),
    "aliases": (
        pydantic.create_model("Aliased", a=(Decimal, Field(validation_alias=AliasChoices("b", AliasPath("c", -1))))),
        '{"c":[1,#]}',
        f"Aliased(a={EXACT!r})",
    ),
}
LAX_FIELDS: dict[str, tuple[Any, str, Any]] = {
    "or-string": (str | Decimal, "#", EXACT),
    "rounded-before": (Annotated[Decimal, BeforeValidator(lambda number: round(number, 2))], "#", Decimal("1.23")),
    "passed-on-before": (Annotated[Decimal, BeforeValidator(lambda number: number)], "#", EXACT),
    "wrapped": (Annotated[Decimal, WrapValidator(lambda number, inner: -inner(number))], "#", -EXACT),
    "rounded-to-an-integer": (Annotated[int, BeforeValidator(lambda number: round(number))], "0." + "9" * 20, 1),
    "cut-to-an-integer": (Annotated[int, BeforeValidator(lambda number: int(number))], "2." + "9" * 20, 2),
    "printed-double-as-text": (Annotated[str, BeforeValidator(lambda number: str(number))], "19.989999999999998", "'19.99'"),
    "scaled-to-an-integer": (
        Annotated[int, BeforeValidator(lambda number: int(Decimal(str(number)) * 10**18))],
        "1.000000000000000001",
        10**18 + 1,
    ),
    "not-omitted": (list[pydantic.OnErrorOmit[Annotated[Decimal, Field(ge=EXACT)]]], "[#]", [EXACT]),
    "printed-double-not-omitted": (list[pydantic.OnErrorOmit[CENTS]], "[19.989999999999998]", [Decimal("19.99")]),
    "printed-double": (tuple[CENTS, Decimal], "[19.989999999999998,#]", (Decimal("19.99"), EXACT)),
    "printed-double-without-a-limit": (Decimal, "19.989999999999998", Decimal("19.989999999999998")),
    "deque": (deque[Decimal], "[#]", deque([EXACT])),
    "untagged": (list[Priced | Measured], TAGGED, FIELDS["tagged"][2]),
    "extra-or-decimal": (Priced | Open, '{"value":#}', Open(value=DOUBLE)),
    "extra-with-a-fields-name": (Open, '{"netAmount":#,"net":#}', f"Open(net={EXACT!r}, net={DOUBLE})"),
    "model-or-dict": (Priced | dict[str, Any], '{"kind":"priced","value":#}', Priced(kind="priced", value=EXACT)),
    "integer-or-extra": (Counted | Open, '{"count":9007199254740993.0}', Counted(count=2**53 + 1)),
    "gt-after-a-validator": (
        Annotated[Decimal, Field(gt=1), BeforeValidator(unchanged)],
        "1.000000000000000001",
        Decimal("1.000000000000000001"),
    ),
    "integer": (Annotated[int, AfterValidator(abs)], "-9007199254740993.0", 2**53 + 1),
}


@pytest.mark.parametrize(("row", "strict"), [*((row, True) for row in FIELDS), *((row, False) for row in FIELDS | LAX_FIELDS)])
def test_a_field_gets_what_its_type_says(row: str, strict: bool) -> None:
    kind, text, expected = (FIELDS | LAX_FIELDS)[row]
    model = pydantic.create_model("Holder", v=(kind, ...), __config__={"strict": strict})
    for holder in (model, model | None):
        assert repr(read(holder, f'{{"v":{text}}}').v) == (expected if isinstance(expected, str) else repr(expected))


def test_a_model_is_validated_once_and_as_json() -> None:
    runs = []

    class Payment(BaseModel, defer_build=True):
        amount: Decimal
        fee: Decimal
        due: date = Field(strict=True)
        id: UUID | str

        @pydantic.model_validator(mode="after")
        def subtract_fee(self) -> Payment:
            runs.append(self.amount)
            self.amount -= self.fee
            return self

    payment = read(Payment, f'{{"amount":#,"fee":0.5,"due":"2030-01-01","id":"{UUID(int=1)}"}}')
    assert (payment.amount, payment.id, runs) == (EXACT - Decimal("0.5"), UUID(int=1), [EXACT])


@pytest.mark.parametrize("other", [str, UUID | str])
@pytest.mark.parametrize("convert", [lambda number: int(number * 10**18), lambda number: f"{number} ETH"])
def test_what_a_validator_makes_of_a_decimal_has_all_its_digits(other: Any, convert: Any) -> None:
    amount = Annotated[Decimal, BeforeValidator(unchanged), AfterValidator(convert)]
    model = pydantic.create_model("Holder", id=(other, ...), amount=(amount, ...))
    assert read(model, f'{{"id":"{UUID(int=1)}","amount":#}}').amount == convert(EXACT)


def test_an_unread_fraction_changes_no_validators_result() -> None:
    cents = Annotated[int, AfterValidator(lambda number, info: number * 100 if info.mode == "json" else number)]
    first: Any = {"first": pydantic.model_validator(mode="before")(unchanged)}
    assert read(pydantic.create_model("Holder", cents=(cents, ...), __validators__=first), '{"cents":5,"unread":#}').cents == 500


def test_a_default_may_differ_in_each_validation() -> None:
    clamped = Annotated[Decimal, BeforeValidator(lambda number: max(number, 0))]
    serial = Field(default_factory=iter([0, 1, 2, 0, *range(100)]).__next__)
    assert read(pydantic.create_model("Holder", v=(clamped, ...), serial=(int, serial)), '{"v":#}').v == EXACT


def test_many_lines_may_each_have_an_untyped_copy_of_their_decimal() -> None:
    line = pydantic.create_model("Line", given=(Any, ...), net=(Decimal, ...))
    model = pydantic.create_model("Holder", id=(UUID | str, ...), lines=(list[Annotated[line, BeforeValidator(unchanged)]], ...))
    lines = ",".join(['{"given":#,"net":#}'] * 200)
    assert read(model, f'{{"id":"{UUID(int=1)}","lines":[{lines}]}}').lines == [line(given=DOUBLE, net=EXACT)] * 200


def test_a_validator_may_move_a_number() -> None:
    class Payment(BaseModel):
        amount: Decimal
        extra: dict[str, Any]

        @pydantic.model_validator(mode="before")
        @classmethod
        def unwrap(cls, given: dict[str, Any]) -> dict[str, Any]:
            return {**given, "amount": given["legacy"]["total"]}

    payment = read(Payment, '{"legacy":{"total":#},"extra":{"share":#}}')
    assert (payment.amount, type(payment.extra["share"])) == (EXACT, float)


def test_fractions_with_the_same_double_stay_apart_among_many() -> None:
    class Ledger(BaseModel):
        id: UUID | str
        shares: list[Any]
        balances: list[Decimal]

        check = pydantic.model_validator(mode="before")(unchanged)

    shares = ",".join(f"{whole}.1234567890123456789" for whole in range(2, 500))
    ledger = read(Ledger, f'{{"id":"{UUID(int=1)}","shares":[{shares},#],"balances":[#1,#2]}}')
    assert (ledger.id, ledger.balances) == (UUID(int=1), [Decimal(f"{LONG}1"), Decimal(f"{LONG}2")])
    assert {type(share) for share in ledger.shares} == {float}


def test_a_number_is_not_quoted_for_a_validator_that_gives_strings_another_meaning() -> None:
    euros = BeforeValidator(lambda given: given if isinstance(given, str) else Decimal(str(given)) / 100)
    price = pydantic.create_model("Price", value=(Annotated[Decimal, euros], ...))
    for kind in (price, price | dict[str, Any]):
        model = pydantic.create_model("Holder", id=(UUID | str, ...), price=(kind, ...))
        with pytest.raises(ValueError, match="would lose digits"):
            read(model, f'{{"id":"{UUID(int=1)}","price":{{"value":#}}}}')


def test_a_member_with_another_tag_gets_no_string() -> None:
    class Clamped(BaseModel):
        kind: Literal["clamped"]
        value: Annotated[float, BeforeValidator(lambda number: max(number, 0))]

    model = pydantic.create_model("Holder", v=(Clamped | Priced, ...))
    assert read(model, '{"v":{"kind":"priced","value":#}}').v == Priced(kind="priced", value=EXACT)


def test_a_constraint_refuses_digits_that_a_double_lacks() -> None:
    with pytest.raises(ValueError, match="less than or equal to 1"):
        read(pydantic.create_model("Holder", v=(Decimal, Field(le=1))), '{"v":1.000000000000000001}')
    for kind in (Annotated[Decimal, Field(le=1), BeforeValidator(unchanged)], Annotated[int, BeforeValidator(unchanged)]):
        with pytest.raises(ValueError, match=r"would lose digits|a fractional part"):
            read(pydantic.create_model("Holder", v=(kind, ...)), '{"v":1.000000000000000001}')
