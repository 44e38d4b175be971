"""A fresh PostgreSQL, as Debian's package `postgresql` installs it."""

import json
import os
import shutil
import signal
from pathlib import Path
from typing import Any

from processes import HOST, Failure, Stage, run

# PostgreSQL refuses to run as root.
USER = "postgres"


def program(name: str) -> Path:
    """A program of the newest version."""
    versions = [initdb.parent for initdb in Path("/usr/lib/postgresql").glob("[1-9][0-9]/bin/initdb")]
    if not versions:
        raise Failure("expected PostgreSQL in /usr/lib/postgresql: install the package postgresql")
    return max(versions) / name


class Database:
    """A server with the empty database `shop`. Killing its process is an immediate stop, so the next start recovers from the WAL."""

    def __init__(self, stage: Stage) -> None:
        data, port = stage.folder / "postgres", stage.free_port()
        data.mkdir(mode=0o700)
        user = []
        if os.geteuid() == 0:
            shutil.chown(data, USER, USER)
            user = ["--reuid", USER, "--regid", USER, "--clear-groups"]
        plain = {"LC_ALL": "C"}
        options = ["--auth=trust", "--username=postgres", "--no-sync", "--encoding=UTF8"]
        run(["setpriv", *user, "--", program("initdb"), *options, "--pgdata", data], plain)
        settings = [f"listen_addresses={HOST}", f"port={port}", "unix_socket_directories="]
        command = [str(program("postgres")), "-D", str(data), *(f"--{setting}" for setting in settings)]
        self.process = stage.start("postgres", command, plain, user, signal.SIGQUIT)
        server = f"postgres://postgres@{HOST}:{port}"
        self.url = f"{server}/postgres"
        stage.until("PostgreSQL to answer", lambda: self.execute("SELECT 1"))
        self.execute("CREATE DATABASE shop")
        self.url = f"{server}/shop"

    def psql(self) -> list[str]:
        return [str(program("psql")), "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", self.url]

    def execute(self, sql: str) -> str:
        """Runs statements in one transaction."""
        return run([*self.psql(), "--command", sql]).strip()

    def rows(self, query: str) -> list[dict[str, Any]]:
        rows: list[dict[str, Any]] = json.loads(self.execute(f"SELECT coalesce(json_agg(found), '[]') FROM ({query}) found"))
        return rows

    def count(self, rows: str) -> int:
        """`rows`: a table, with or without a WHERE clause."""
        return int(self.execute(f"SELECT count(*) FROM {rows}"))

    def pending(self) -> int:
        """The rows of the outbox that a relay has yet to send."""
        return self.count("ticketrail_outbox WHERE published_at IS NULL AND error IS NULL")
