"""Watches a program's files, for `--reload`. It needs the extra `reload`."""

import contextlib
import os
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def watching(changed: threading.Event) -> Iterator[None]:
    try:
        import watchfiles
    except ImportError as missing:
        raise SystemExit(f"expected watchfiles for --reload, but {missing}; install ticketrail-client[reload]") from None

    over = threading.Event()
    batches = watchfiles.watch(
        os.getcwd(), watch_filter=watchfiles.PythonFilter(), stop_event=over, yield_on_timeout=True, rust_timeout=200
    )
    # The watch begins with the first batch, and no change after the workers' start may be missed.
    next(batches)

    def watch() -> None:
        for batch in batches:
            if batch:
                changed.set()

    watcher = threading.Thread(target=watch, name="ticketrail-reload", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        over.set()
        watcher.join()
