"""A model is what Pydantic's own `model_validate_json` gives, except that its Decimals are exact."""

import random
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal
from uuid import UUID

import pydantic
import pytest
from pydantic import BaseModel, BeforeValidator, Field, StrictInt, WrapValidator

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
]
# A Decimal gets a number that something else may get too.
SHARED: list[tuple[Any, str]] = [
    (Decimal | str, "#"),
    (Net | Gross, '{"value":#,"net":true}'),
    (Annotated[Decimal, BeforeValidator(lambda number: number)], "#"),
    (Annotated[Decimal, WrapValidator(lambda number, inner: inner(number))], "#"),
    (Open, '{"total":#,"share":~}'),
    (Open, '{"old":#}'),
]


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


@pytest.mark.parametrize("table", [PLAIN + ONLY_FROM_JSON, PLAIN + SHARED], ids=["only-from-json", "shared"])
def test_a_model_is_pydantics_own_with_exact_decimals(table: list[tuple[Any, str]]) -> None:
    for seed in range(150):
        compare(seed, random.Random(seed).sample(table, 1 + seed % 6))
    compare(150, list(table))


@pytest.mark.parametrize("shared", SHARED)
@pytest.mark.parametrize("other", ONLY_FROM_JSON)
def test_a_decimal_that_would_lose_digits_is_refused(shared: tuple[Any, str], other: tuple[Any, str]) -> None:
    with pytest.raises(ValueError, match="would lose digits"):
        compare(0, [shared, other])
