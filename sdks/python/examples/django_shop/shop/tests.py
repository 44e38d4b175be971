from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
from django.conf import settings
from django.test import Client

from ticketrail_client import RefusedError
from ticketrail_client.django import get_client
from ticketrail_client.django.testing import running_server
from ticketrail_client.testing import Server

from .models import LedgerEntry, Order, Stock


@pytest.fixture
def server(transactional_db: None) -> Iterator[Server]:
    Stock.objects.update_or_create(item="mug", defaults={"free": 100})
    with running_server(settings.BASE_DIR / "shop.yaml") as server:
        yield server


def check_out(client: Client, **changes: object) -> int:
    order = {"id": "o-1", "item": "mug", "quantity": 2, "card": "good", **changes}
    return int(client.post("/orders", order, content_type="application/json").status_code)


def page_after(server: Server, client: Client, time: timedelta) -> Any:
    server.advance(time, patience=30)
    return client.get("/orders/o-1").json()


def effects() -> tuple[int, list[str]]:
    return Stock.objects.get().free, sorted(LedgerEntry.objects.values_list("kind", flat=True))


def test_a_checkout_completes(server: Server, client: Client) -> None:
    assert (check_out(client), check_out(client)) == (201, 409)
    assert page_after(server, client, timedelta(minutes=1))["status"] == "PAID"
    assert client.post("/orders/o-1/pickup").status_code == 202
    assert page_after(server, client, timedelta(minutes=1)) == {"id": "o-1", "status": "DONE", "failure": None}
    assert effects() == (98, ["charged", "receipt", "reserved"])


def test_a_checkout_that_is_rolled_back_starts_nothing(server: Server, client: Client) -> None:
    assert check_out(client, quantity=11) == 422
    server.advance(timedelta(minutes=1))
    with pytest.raises(RefusedError) as refusal:
        get_client().saga("order").get("o-1")
    assert refusal.value.reason == "SAGA_NOT_FOUND"
    assert (client.get("/orders/o-1").status_code, Order.objects.count(), effects()) == (404, 0, (100, []))


def test_a_declined_card_shows_on_the_status_page(server: Server, client: Client) -> None:
    assert check_out(client, card="declined") == 201
    page = page_after(server, client, timedelta(minutes=1))
    assert (page["status"], page["failure"]) == (
        "CANCELLED",
        {"step": "charge", "code": "DECLINED", "text": "the card was declined"},
    )
    assert effects() == (100, ["receipt", "released", "reserved"])


def test_an_order_that_nobody_picks_up_is_undone(server: Server, client: Client) -> None:
    assert check_out(client) == 201
    page = page_after(server, client, timedelta(minutes=15))
    assert (page["status"], page["failure"]["code"]) == ("CANCELLED", "deadline")
    assert effects() == (100, ["charged", "receipt", "refunded", "released", "reserved"])
