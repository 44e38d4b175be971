from django.db import models


class Order(models.Model):
    id = models.TextField(primary_key=True)
    item = models.TextField()
    quantity = models.PositiveIntegerField()
    card = models.TextField()

    class Meta:
        db_table = "orders"


class Stock(models.Model):
    item = models.TextField(primary_key=True)
    free = models.IntegerField()

    class Meta:
        db_table = "stock"


class LedgerEntry(models.Model):
    """What has happened to an order. No constraint stops a repeat, so an effect that happened twice would show."""

    order_id = models.TextField()
    kind = models.TextField()

    class Meta:
        db_table = "ledger"
