"""Runs one of QuickCart's workers. Start reading at stock.py; crates/quickcart/README.md describes the shop."""

import argparse
import os
import sys
import threading
from pathlib import Path

import stock
import tablet
from desk import Desk
from warehouse import Warehouse

from ticketrail_client import Client
from ticketrail_client.postgres import PostgresInbox


def main() -> None:
    parser = argparse.ArgumentParser(prog="quickcart")
    parser.add_argument("worker", choices=["stock", "tablet"])
    worker = parser.parse_args().worker
    folder = Path(os.environ.get("QUICKCART_DIR", "quickcart-data"))
    desk = Desk(folder, worker)
    if "QUICKCART_STEERED" in os.environ:
        threading.Thread(target=desk.follow_stdin, daemon=True).start()
    with Client() as client:
        if worker == "stock":
            stock.run(client, open_inbox(), Warehouse(folder), desk)
        else:
            tablet.run(client, folder)


def open_inbox() -> PostgresInbox:
    url = os.environ.get("QUICKCART_DATABASE_URL")
    if not url:
        sys.exit("expected a postgresql:// URL in QUICKCART_DATABASE_URL, but there is none")
    inbox = PostgresInbox(url)
    inbox.create_table()
    return inbox


if __name__ == "__main__":
    main()
