"""The shop's settings, with a backend for tasks. The fixtures say where the database is."""

from config.settings import *  # noqa: F403

DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "test", "PORT": 5432}}
DATABASES["billing"] = {**DATABASES["default"], "TEST": {"NAME": "test_billing"}}
BACKEND = "ticketrail_client.django.backend.TaskBackend"
TASKS = {
    "default": {"BACKEND": BACKEND},
    "once": {"BACKEND": BACKEND, "QUEUES": ["once"], "OPTIONS": {"TRANSACTION": True, "CONCURRENCY": 1}},
}
