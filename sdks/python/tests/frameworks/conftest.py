"""These tests need frameworks, so only `tasks test-shop` runs them."""

import psycopg
import pytest
from django.conf import settings


@pytest.fixture(scope="session")
def django_db_modify_db_settings(postgres: str) -> None:
    for database in settings.DATABASES.values():
        database["HOST"] = psycopg.conninfo.conninfo_to_dict(postgres)["host"]
