"""The health probe of the worker command."""

import contextlib
import json
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator, Sequence
from http.server import BaseHTTPRequestHandler

from .._core import log
from .._settings import format_address

# A restart would not help a worker that cannot reach the cluster, so that one is alive.
_CHECKS: dict[str, Callable[[Sequence[str]], bool]] = {
    "/livez": lambda states: any(state != "stalled" for state in states),
    "/readyz": lambda states: all(state == "working" for state in states),
}


@contextlib.contextmanager
def serving(address: tuple[str, int], states_now: Callable[[], Sequence[str]]) -> Iterator[None]:
    class Probe(BaseHTTPRequestHandler):
        timeout = 10

        def do_GET(self) -> None:
            check, states = _CHECKS.get(self.path.partition("?")[0]), states_now()
            body = json.dumps({"processes": states} if check else {"paths": list(_CHECKS)}).encode()
            self.send_response(404 if check is None else 200 if check(states) else 503)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            log.debug("health probe: " + format, *args)

    # Not HTTPServer, which looks up its own name first.
    class Server(socketserver.ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    try:
        server = Server(address, Probe)
    except OSError as error:
        raise SystemExit(f"expected to serve the health probe at {format_address(address)}, but {error}") from None
    with server:
        threading.Thread(target=server.serve_forever, args=(0.1,), name="ticketrail-health", daemon=True).start()
        log.info("the health probe is at http://%s", format_address((address[0], server.server_address[1])))
        try:
            yield
        finally:
            server.shutdown()
