"""A model is what Pydantic's own `model_validate_json` gives, except that its Decimals are exact."""

import dataclasses
import functools
import json
import operator
import os
import random
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal, TypedDict
from uuid import UUID

import pydantic
import pytest
from pydantic import AfterValidator, AliasChoices, AliasPath, BaseModel, BeforeValidator, Field, StrictInt, WrapValidator

from ticketrail_client import _bodies


class Priced(BaseModel):
    kind: Literal["priced"]
    value: Decimal


class Measured(BaseModel):
    kind: Literal["measured"] = "measured"
    value: Any


class Weighed(BaseModel, strict=True):
    kind: Literal["weighed"]
    value: float


class Net(BaseModel):
    value: Decimal
    net: bool


class Gross(BaseModel, strict=True):
    value: float
    gross: bool


class Open(BaseModel, extra="allow"):
    total: Decimal

    @pydantic.model_validator(mode="before")
    @classmethod
    def copy_total(cls, given: dict[str, Any]) -> dict[str, Any]:
        return {"total": given.get("old"), **given}


# Each is a field's type and its JSON. `#` is a long fraction that must arrive exactly, and `~` one that must arrive as a double.
PLAIN: list[tuple[Any, str]] = [
    (Decimal, "#"),
    (Decimal | None, "#"),
    (dict[str, list[Decimal]], '{"a":[#,#]}'),
    (float, "~"),
    (Any, '{"a":[~]}'),
    (Decimal | float, "~"),
    (StrictInt, "1"),
    (tuple[int, int] | list[int], "[1,2]"),
    (Path, '"/a"'),
    (Annotated[datetime, Field(strict=True)], '"2030-01-01T00:00:00Z"'),
    (Priced | dict[str, Any], '{"kind":"other","value":~}'),
    (Priced | Measured, '{"kind":"measured","value":~}'),
    (Measured | Priced | str, '{"kind":"priced","value":#}'),
    (Priced | Weighed, '{"kind":"weighed","value":~}'),
    (Annotated[Priced | Weighed, Field(discriminator="kind")], '{"kind":"priced","value":#}'),
    (Net | Gross, '{"value":~,"gross":true}'),
    (Annotated[Decimal, BeforeValidator(lambda number: round(number, 2))], "~"),
    (Annotated[Decimal, BeforeValidator(lambda number: number * 2)], "~"),
    (Open, '{"total":"1","share":~}'),
]
# Pydantic reads these differently from JSON and from Python's objects.
ONLY_FROM_JSON: list[tuple[Any, str]] = [
    (UUID | str, f'"{UUID(int=1)}"'),
    (datetime | str, '"2030-01-01T00:00:00Z"'),
    (Decimal | str, '"1.5"'),
    (Priced | dict[str, Any], '{"kind":"priced","value":1.5}'),
    (Priced | dict[str, Any], '{"kind":"priced","value":#}'),
]
# A Decimal gets a number that something else may get too.
SHARED: list[tuple[Any, str]] = [
    (Decimal | str, "#"),
    (Net | Gross, '{"value":#,"net":true}'),
    (Annotated[Decimal, BeforeValidator(lambda number: number)], "#"),
    (Annotated[Decimal, WrapValidator(lambda number, inner: inner(number))], "#"),
    (Open, '{"total":#,"share":~}'),
]
# These get their digits only from Python's objects: quoted, the number would stay a string somewhere.
ONLY_FROM_OBJECTS: list[tuple[Any, str]] = [(str | Decimal, "#"), (Open, '{"old":#}')]


def compare(seed: int, rows: list[tuple[Any, str]]) -> None:
    chance = random.Random(seed)
    chance.shuffle(rows)
    fields: dict[str, Any] = {f"f{index}": (kind, ...) for index, (kind, _) in enumerate(rows)}
    model = pydantic.create_model("Holder", **fields)
    exact, double = (f"{chance.randrange(1, 1000)}.{chance.randrange(10**20):020}1" for _ in range(2))
    members = ",".join(f'"f{index}":{text}' for index, (_, text) in enumerate(rows))
    body = f"{{{members}}}".replace("#", exact).replace("~", double).encode()
    expected = repr(model.model_validate_json(body)).replace(f"Decimal('{float(exact)}')", f"Decimal('{exact}')")
    for kind in (model, model | None):
        read = _bodies.decoder(kind)(body, "")
        assert repr(read) == expected, f"seed {seed}"
        # A float that has kept its digits has the same `repr`, but not the same `str`.
        shares = [field.share for field in vars(read).values() if hasattr(field, "share")]
        assert {type(share) for share in shares} <= {float}, f"seed {seed}"


@pytest.mark.parametrize(
    "table",
    [PLAIN + ONLY_FROM_JSON, PLAIN + SHARED + ONLY_FROM_OBJECTS, PLAIN + SHARED + ONLY_FROM_JSON],
    ids=["plain", "from-objects", "from-json"],
)
def test_a_model_is_pydantics_own_with_exact_decimals(table: list[tuple[Any, str]]) -> None:
    for seed in range(150):
        compare(seed, random.Random(seed).sample(table, 1 + seed % 6))
    compare(150, list(table))


@pytest.mark.parametrize("shared", ONLY_FROM_OBJECTS)
@pytest.mark.parametrize("other", ONLY_FROM_JSON)
def test_a_decimal_that_would_lose_digits_is_refused(shared: tuple[Any, str], other: tuple[Any, str]) -> None:
    with pytest.raises(ValueError, match="would lose digits"):
        compare(0, [shared, other])


# A type, and JSON that is meant for it.
Sample = tuple[Any, str]
NUMBERS: list[Any] = [
    *[Decimal] * 6,
    Decimal | None,
    Decimal | float,
    int | Decimal,
    float,
    float | str,
    Any,
    Annotated[Decimal, Field(strict=True)],
    Annotated[float, Field(strict=True)],
    Annotated[Decimal, Field(gt=0, max_digits=30)],
    Annotated[Decimal, AfterValidator(Decimal.copy_negate)],
    Annotated[Decimal, BeforeValidator(lambda number: Decimal(str(number)))],
    Annotated[float, BeforeValidator(lambda number: number or 0.0)],
]
# A quoted number would be a string for these, or make them fail.
UNQUOTABLE: list[Any] = [str | Decimal, Annotated[Decimal, BeforeValidator(lambda number: max(number, 0))]]
OTHERS: list[Sample] = [
    *ONLY_FROM_JSON[:3],
    (int, "7"),
    (StrictInt, "7"),
    (str, '"text"'),
    (tuple[int, int] | list[int], "[1,2]"),
]
VALIDATORS = [
    BeforeValidator(lambda value: value),
    WrapValidator(lambda value, inner: inner(value)),
    AfterValidator(lambda value: value),
]
# Few, so that the members of a union share them.
NAMES = ["a", "b", "c"]


class Generator:
    def __init__(self, seed: int) -> None:
        self._chance = random.Random(seed)
        # The exact value of each long fraction, by the Decimal of its double.
        self.exact: dict[Decimal, Decimal] = {}
        self.is_quotable = True

    def model(self, depth: int, tag: str | None = None) -> Sample:
        chance = self._chance
        fields: dict[str, Any] = {"kind": (Literal[tag], ...)} if tag else {}
        members = {"kind": json.dumps(tag)} if tag else {}
        for name in chance.sample(NAMES, chance.randint(1, 3)):
            kind, text = self._sample(depth - 1)
            other = name.upper()
            alias, key, text = chance.choice(
                [
                    *[(None, name, text)] * 5,
                    (other, other, text),
                    (AliasChoices(other, name), chance.choice([other, name]), text),
                    (AliasPath(other, 0), other, f"[{text}]"),
                ]
            )
            fields[name], members[key] = (kind, Field(validation_alias=alias)), text
        for name in chance.sample([*NAMES, "d"], chance.randint(0, 2)):
            members.setdefault(name, self._fraction())
        config: Any = {"extra": chance.choice(["ignore", "allow"]), "strict": chance.random() < 0.15}
        validators: Any = {"first": pydantic.model_validator(mode="before")(lambda given: given)} if chance.random() < 0.2 else {}
        model = pydantic.create_model(f"Model{chance.randrange(10**6)}", __config__=config, __validators__=validators, **fields)
        return model, "{" + ",".join(f'"{key}":{text}' for key, text in members.items()) + "}"

    def _sample(self, depth: int) -> Sample:
        makers = [self._leaf, self._leaf, self.model, self._union, self._union, self._collection, self._record, self._validated]
        return self._chance.choice(makers)(depth) if depth > 0 else self._leaf(depth)

    def _fraction(self) -> str:
        if self._chance.random() < 0.2:
            return "1.5"
        text = f"{len(self.exact) + 2}.{self._chance.randrange(10**20):020}1"
        self.exact[Decimal(repr(float(text)))] = Decimal(text)
        return text

    def _leaf(self, _: int) -> Sample:
        draw = self._chance.random()
        if draw < 0.03:
            self.is_quotable = False
            return self._chance.choice(UNQUOTABLE), self._fraction()
        return self._chance.choice(OTHERS) if draw < 0.25 else (self._chance.choice(NUMBERS), self._fraction())

    def _union(self, depth: int) -> Sample:
        style = self._chance.choice(["no tags", "tags", "discriminator"])
        members = [self.model(depth, None if style == "no tags" else tag) for tag in ("x", "y")]
        kinds, text = [kind for kind, _ in members], self._chance.choice(members)[1]
        if style == "discriminator":
            return Annotated[kinds[0] | kinds[1], Field(discriminator="kind")], text
        kinds += self._chance.choice([[], [], [dict[str, Any]], [dict[str, Decimal]], [self._record(depth)[0]]])
        self._chance.shuffle(kinds)
        return functools.reduce(operator.or_, kinds), text

    def _collection(self, depth: int) -> Sample:
        kind, text = self._sample(depth - 1)
        return self._chance.choice(
            [
                (list[kind], f"[{text},{text}]"),
                (dict[str, kind], f'{{"a":{text}}}'),
                (tuple[kind, Any], f"[{text},{self._fraction()}]"),
            ]
        )

    def _record(self, depth: int) -> Sample:
        kind, text = self._sample(depth - 1)
        is_dict = self._chance.random() < 0.5
        record: Any = TypedDict("Record", {"a": kind}) if is_dict else dataclasses.make_dataclass("Record", [("a", kind)])
        # Without a setting of its own, it has that of the model around it.
        if self._chance.random() < 0.5:
            record.__pydantic_config__ = {"extra": "allow"}
        return record, f'{{"a":{text},"b":{self._fraction()}}}'

    def _validated(self, depth: int) -> Sample:
        kind, text = self._sample(depth - 1)
        return Annotated[kind, self._chance.choice(VALIDATORS)], text


def described(value: Any, exact: dict[Decimal, Decimal]) -> Any:
    """The value with each of its types, and with the Decimals that `exact` has for rounded ones."""
    if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
        return type(value), described(vars(value), exact), described(getattr(value, "model_extra", None), exact)
    if isinstance(value, dict):
        return {key: described(inner, exact) for key, inner in value.items()}
    if isinstance(value, list | tuple):
        return type(value), [described(inner, exact) for inner in value]
    if isinstance(value, Decimal):
        value = exact.get(value.copy_abs(), value).copy_sign(value)
    return type(value), value


def test_generated_models_have_pydantics_types_and_exact_decimals() -> None:
    """MODEL_SEEDS sets how many are tried."""
    seeds, with_digits = int(os.environ.get("MODEL_SEEDS", "200")), 0
    for seed in range(seeds):
        generator = Generator(seed)
        model, text = generator.model(2 + seed % 2)
        try:
            theirs = model.model_validate_json(text)
        except ValueError, TypeError, ArithmeticError:
            continue
        expected = described(theirs, generator.exact)
        is_rounded = expected != described(theirs, {})
        try:
            ours = _bodies.decoder(model)(text.encode(), "")
        except ValueError as error:
            assert "would lose digits" in str(error), f"seed {seed}"
            assert is_rounded and not generator.is_quotable, f"seed {seed}"
        else:
            assert described(ours, {}) == expected, f"seed {seed}"
            with_digits += is_rounded
    assert with_digits > seeds / 3
