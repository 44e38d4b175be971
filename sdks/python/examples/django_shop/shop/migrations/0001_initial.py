from typing import Any

from django.db import migrations, models


def fill_stock(apps: Any, schema_editor: Any) -> None:
    apps.get_model("shop", "Stock").objects.using(schema_editor.connection.alias).create(item="mug", free=1_000_000)


class Migration(migrations.Migration):
    initial = True

    operations = (
        migrations.CreateModel(
            name="Order",
            fields=[
                ("id", models.TextField(primary_key=True, serialize=False)),
                ("item", models.TextField()),
                ("quantity", models.PositiveIntegerField()),
                ("card", models.TextField()),
            ],
            options={"db_table": "orders"},
        ),
        migrations.CreateModel(
            name="Stock",
            fields=[("item", models.TextField(primary_key=True, serialize=False)), ("free", models.IntegerField())],
            options={"db_table": "stock"},
        ),
        migrations.CreateModel(
            name="LedgerEntry",
            fields=[
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("order_id", models.TextField()),
                ("kind", models.TextField()),
            ],
            options={"db_table": "ledger"},
        ),
        migrations.RunPython(fill_stock, migrations.RunPython.noop),
    )
