from pathlib import Path

import dj_database_url

BASE_DIR = Path(__file__).resolve().parent.parent
ALLOWED_HOSTS = ["127.0.0.1", "localhost"]
ROOT_URLCONF = "config.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["ticketrail_client.django", "shop"]

DATABASES = {"default": dj_database_url.config(conn_max_age=600, conn_health_checks=True)}
# The cluster's address comes from TICKETRAIL_ADDR.
TICKETRAIL = {"WORKERS": "shop.workers.workers", "TIMEOUT": 10}

LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
