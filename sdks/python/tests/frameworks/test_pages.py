"""The pages for Django and FastAPI, and the worker command as they use it."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import psycopg

from commands import running
from support import ROOT, blocks, column, environment, until
from ticketrail_client.testing import Server


def save(page: str, folder: Path) -> None:
    """Appends each block to the file that its first line names."""
    for block in [*blocks(page, "yaml"), *blocks(page, "python")]:
        named = re.match(r"# ([\w/]+\.(?:py|yaml))\n", block)
        assert named, block
        (folder / named[1]).parent.mkdir(exist_ok=True)
        with (folder / named[1]).open("a") as file:
            file.write(block)


def python(folder: Path, variables: dict[str, str], *arguments: str) -> str:
    done = subprocess.run([sys.executable, *arguments], cwd=folder, env=variables, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_the_page_for_django(rail_server_with_relay: Server, rail_database_url: str, tmp_path: Path) -> None:
    server, found = rail_server_with_relay, psycopg.conninfo.conninfo_to_dict(rail_database_url)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": found["dbname"], "USER": "test", "HOST": found["host"]}
    (tmp_path / "settings.py").write_text(f"INSTALLED_APPS = ['shop']\nDATABASES = {{'default': {database}}}\n")
    (tmp_path / "manage.py").write_text((ROOT / "sdks/python/examples/django_shop/manage.py").read_text())
    save("docs/how-to/use-with-django.md", tmp_path)
    (tmp_path / "shop/__init__.py").touch()
    if "django_tasks" in sys.modules:
        # As the page says for Django 5.2.
        tasks = tmp_path / "shop/tasks.py"
        tasks.write_text(tasks.read_text().replace("from django.tasks", "from django_tasks"))
    variables = environment(server, DJANGO_SETTINGS_MODULE="settings")
    python(tmp_path, variables, "manage.py", "makemigrations", "shop")
    python(tmp_path, variables, "manage.py", "migrate")
    assert "Ran 2 tests" in python(tmp_path, variables, "manage.py", "test", "--noinput")

    with (tmp_path / "settings.py").open("a") as settings:
        settings.write("DATABASES['default']['TEST'] = {'MIGRATE': False}\n")
    assert "Ran 2 tests" in python(tmp_path, variables, "manage.py", "test", "--noinput")

    server.apply(tmp_path / "shop.yaml")
    with running(
        server, tmp_path, "manage.py", "ticketrail_worker", "--processes", "2", DJANGO_SETTINGS_MODULE="settings"
    ) as command:
        python(
            tmp_path, variables, "manage.py", "shell", "-c", "from shop.services import place_order; place_order('o-1', 'mug')"
        )
        until(lambda: column(rail_database_url, "SELECT reserved AND thanked AND points = 10 FROM shop_order") == [True], 60)
        command.terminate()
        assert command.wait(60) == 0


def test_the_page_for_fastapi(server: Server, rail_database_url: str, tmp_path: Path) -> None:
    save("docs/how-to/use-with-fastapi.md", tmp_path)
    variables = environment(server, DATABASE_URL=rail_database_url)
    variables.pop("DJANGO_SETTINGS_MODULE", None)
    assert "1 passed" in python(tmp_path, variables, "-m", "pytest", "-p", "ticketrail_client.pytest_plugin", "test_shop.py")


def test_alembic_keeps_the_tables(server: Server, rail_database_url: str, tmp_path: Path) -> None:
    # The package is not installed here, so this folder declares its entry point.
    project = tomllib.loads((ROOT / "sdks/python/pyproject.toml").read_text())["project"]
    [(plugin, target)] = project["entry-points"]["alembic.plugins"].items()
    (installed := tmp_path / "ticketrail_client-0.dist-info").mkdir()
    (installed / "METADATA").write_text("Name: ticketrail-client\nVersion: 0\n")
    (installed / "entry_points.txt").write_text(f"[alembic.plugins]\n{plugin} = {target}\n")
    program = """
import sys, sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
with sqlalchemy.create_engine(sys.argv[1]).connect() as db:
    print([(change[0], change[1].name) for change in compare_metadata(MigrationContext.configure(db), sqlalchemy.MetaData())])
"""
    url = rail_database_url.replace("postgresql:", "postgresql+psycopg:")
    assert python(tmp_path, environment(server), "-c", program, url) == "[('remove_table', 'effects')]\n"


def test_the_worker_command_reloads_and_outlasts_a_syntax_error(server: Server, name: str, tmp_path: Path) -> None:
    def write(version: str) -> None:
        program = f"from ticketrail_client import Client\nworker = Client().queue({name!r}).worker(lambda _: {version})\n"
        (tmp_path / "draft").write_text(program)
        os.replace(tmp_path / "draft", tmp_path / "program.py")

    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h }} }}")
    queue = server.client().queue(name)
    write("1")
    with running(server, tmp_path, "-m", "ticketrail_client", "program:worker", "--reload") as command:
        assert queue.result(queue.send({}).id).output() == 1
        write("(")
        until(lambda: "it starts again when a file changes" in (tmp_path / "log").read_text(), 60)
        write("2")
        assert queue.result(queue.send({}).id).output() == 2
        command.terminate()
        assert command.wait(60) == 0
