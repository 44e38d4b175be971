import glob
import os
import shutil
import socket
import subprocess
import tempfile
import uuid
from collections.abc import Generator, Iterator
from pathlib import Path

import psycopg
import pytest

from support import until
from ticketrail_client.postgres import install
from ticketrail_client.testing import Server


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Some tests log lone surrogates, which pytest-xdist cannot pass between its processes."""
    report = yield
    report.sections = [(title, text.encode(errors="backslashreplace").decode()) for title, text in report.sections]
    return report


@pytest.fixture(scope="session")
def server():
    with Server() as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        yield client


@pytest.fixture
def name():
    """For a queue or a saga of this test alone."""
    return f"t{uuid.uuid4().hex[:12]}"


@pytest.fixture
def dead_address():
    """A port that is taken, and refuses connections."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{taken.getsockname()[1]}"


@pytest.fixture(scope="session")
def postgres():
    """The conninfo of a new PostgreSQL, without a database. It listens on a socket in its own folder."""
    initdb = max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None) or shutil.which("initdb")
    assert initdb, "expected PostgreSQL's initdb, but it is not installed"
    with tempfile.TemporaryDirectory() as folder:
        # PostgreSQL refuses to run as root.
        user = "nobody" if os.getuid() == 0 else None
        if user:
            shutil.chown(folder, user)
        run = {"user": user, "cwd": folder, "stdout": subprocess.DEVNULL}
        subprocess.run([initdb, "-D", "data", "-U", "test", "-A", "trust", "-E", "UTF8", "--no-locale", "-N"], check=True, **run)
        command = [Path(initdb).with_name("postgres"), "-D", "data", "-k", folder, "-h", "", "-p", "5432", "-F"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL, **run) as process:
            try:
                until(lambda: psycopg.pq.PGconn.ping(f"host={folder} port=5432 user=test dbname=postgres".encode()) == 0)
                yield f"host={folder} port=5432 user=test"
            finally:
                process.send_signal(2)


@pytest.fixture
def rail_database_url(postgres: str, name: str) -> Iterator[str]:
    """A database of this test alone, with the outbox, the inbox and a table `effects`."""
    with psycopg.connect(f"{postgres} dbname=postgres", autocommit=True) as db:
        db.execute(f"CREATE DATABASE {name}")
    url = f"postgresql://test@/{name}?host={psycopg.conninfo.conninfo_to_dict(postgres)['host']}&port=5432"
    install(url)
    with psycopg.connect(url) as db:
        db.execute("CREATE TABLE effects (key text)")
    yield url
    # Files that have not reached the disk yet are much faster to remove.
    with psycopg.connect(f"{postgres} dbname=postgres", autocommit=True) as db:
        db.execute(f"DROP DATABASE {name} WITH (FORCE)")
