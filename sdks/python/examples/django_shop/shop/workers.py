"""Each handler runs in one transaction with its record in the inbox, so it takes effect once."""

from dataclasses import dataclass

from django.db.models import F

from ticketrail_client import NoEffectError, Worker
from ticketrail_client.django import DjangoInbox, get_client

from .models import LedgerEntry, Stock


@dataclass
class Checkout:
    id: str
    item: str
    quantity: int
    card: str


@dataclass
class Receipt:
    order_id: str


def reserve(order: Checkout) -> None:
    if not Stock.objects.filter(item=order.item, free__gte=order.quantity).update(free=F("free") - order.quantity):
        raise NoEffectError("SOLD_OUT", f"too few of {order.item}")
    LedgerEntry.objects.create(order_id=order.id, kind="reserved")


def release(order: Checkout) -> None:
    Stock.objects.filter(item=order.item).update(free=F("free") + order.quantity)
    LedgerEntry.objects.create(order_id=order.id, kind="released")


def charge(order: Checkout) -> None:
    if order.card == "declined":
        raise NoEffectError("DECLINED", "the card was declined")
    LedgerEntry.objects.create(order_id=order.id, kind="charged")


def refund(order: Checkout) -> None:
    LedgerEntry.objects.create(order_id=order.id, kind="refunded")


def send_receipt(receipt: Receipt) -> None:
    LedgerEntry.objects.create(order_id=receipt.order_id, kind="receipt")


def workers() -> list[Worker]:
    client, inbox = get_client(), DjangoInbox()
    steps = client.participant(inbox)
    steps.step("stock.reserve", transaction=True)(reserve)
    steps.undo("stock.release", transaction=True)(release)
    steps.step("card.charge", transaction=True)(charge)
    steps.undo("card.refund", transaction=True)(refund)
    return [steps, client.queue("receipts").worker(send_receipt, inbox=inbox)]
