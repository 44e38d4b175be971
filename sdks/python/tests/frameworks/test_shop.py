"""The shop's own tests, with this suite's PostgreSQL."""

import pytest
from django.core.management import call_command
from django.test import Client

from shop.tests import *  # noqa: F403


@pytest.fixture
def client() -> Client:
    return Client()


@pytest.mark.django_db
def test_the_migrations_match_the_models() -> None:
    call_command("makemigrations", "--check", "--dry-run")
