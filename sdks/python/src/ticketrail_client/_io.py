"""The SDK's I/O thread: one for each process, started at first use. All calls, receives and lease extensions run on it.

A forked child has the parent's sockets, but not this thread. It gives up the sockets without a word on them, and starts a thread
of its own when it needs one.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import ipaddress
import os
import selectors
import socket
import sys
import threading
import weakref
from collections.abc import Callable, Collection, Coroutine, Iterator
from time import monotonic
from typing import Any, NamedTuple

from ._dial import dial

# Unlike epoll and kqueue, these keep nothing in the kernel that a child would share with its parent.
if sys.platform == "win32":
    _StatelessSelector = selectors.SelectSelector
else:
    _StatelessSelector = selectors.PollSelector

_SETTINGS_FRAME = b"\x04"
# How long a fork waits for a thread that may hold a lock.
_FORK_PATIENCE = 2


class _Running(NamedTuple):
    """What asyncio keeps for each thread. A task can go on only while its loop, and no other task, is there."""

    loop: asyncio.AbstractEventLoop | None = None
    task: asyncio.Task[Any] | None = None


def _swap_running(new: _Running) -> _Running:
    running = asyncio._get_running_loop()
    task = None if running is None else asyncio.current_task()
    if task is not None:
        asyncio._leave_task(task.get_loop(), task)
    asyncio._set_running_loop(new.loop)
    if new.task is not None:
        asyncio._enter_task(new.task.get_loop(), new.task)
    return _Running(running, task)


@contextlib.contextmanager
def hidden_loop() -> Iterator[None]:
    """For a wait on the I/O thread. Under gevent that is a greenlet, and the others must find asyncio as they left it."""
    running = asyncio._get_running_loop()
    if not isinstance(running, Loop):
        yield
        return
    ours = _swap_running(running.displaced)
    try:
        yield
    finally:
        running.displaced = _swap_running(ours)


class _Selector(_StatelessSelector):
    """Holds `busy` except while it waits, so that a fork can wait until the thread has no lock of OpenSSL's, for example."""

    def __init__(self) -> None:
        super().__init__()
        self.busy = threading.Lock()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        with hidden_loop():
            self.busy.release()
            try:
                return super().select(timeout)
            finally:
                self.busy.acquire()


class _AbortingTransport:
    """Closes at once. TLS would wait for the peer's farewell, and so would the calls on a dead connection."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner
        self.write, self.is_closing, self.close = inner.write, inner.is_closing, inner.abort

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)


class _Greeting(asyncio.Protocol):
    """Passes everything on, and finds out whether the peer's first words are those of an HTTP/2 server."""

    def __init__(self, inner: asyncio.Protocol) -> None:
        self.inner = inner
        self.first = b""
        self.heard = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        aborting: Any = _AbortingTransport(transport)
        self.inner.connection_made(aborting)

    def data_received(self, data: bytes) -> None:
        if len(self.first) < 4:
            self.first += data[:4]
            if len(self.first) >= 4:
                self.heard.set()
        self.inner.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.first = b""
        self.heard.set()
        self.inner.connection_lost(exc)

    def pause_writing(self) -> None:
        self.inner.pause_writing()

    def resume_writing(self) -> None:
        self.inner.resume_writing()


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.selector = _Selector()
        self.sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        # What another greenlet was running when this loop last woke.
        self.displaced = _Running()
        super().__init__(self.selector)
        self.set_debug(False)

    def serve(self) -> None:
        self.selector.busy.acquire()
        self.run_forever()

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        self.sockets.add(sock)
        await super().sock_connect(sock, address)

    async def create_connection(self, protocol_factory: Any, *args: Any, **options: Any) -> Any:
        """Waits for the server's greeting. So nothing is sent to a frozen node or a wrong port, and no call is in doubt there."""
        host, port = args
        options.update(sock=await dial(host, port), server_hostname=host if options.get("ssl") else None)
        transport, greeting = await super().create_connection(lambda: _Greeting(protocol_factory()), **options)
        try:
            await greeting.heard.wait()
            if greeting.first[3:4] != _SETTINGS_FRAME:
                raise ConnectionError("it did not answer with HTTP/2; check the port, and the TLS settings of both sides")
        except BaseException:
            transport.abort()
            raise
        return transport, greeting.inner

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        """Does without the default executor, which refuses work once the main thread has ended, and delays the exit."""
        found: concurrent.futures.Future[Any] = concurrent.futures.Future()

        def resolve() -> None:
            if found.set_running_or_notify_cancel():
                try:
                    found.set_result(socket.getaddrinfo(host, port, **options))
                except Exception as error:
                    found.set_exception(error)

        with contextlib.suppress(ValueError):
            family = socket.AF_INET6 if ipaddress.ip_address(host).version == 6 else socket.AF_INET
            return [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]
        with hidden_loop():
            threading.Thread(target=resolve, name="ticketrail-resolver", daemon=True).start()
        return await asyncio.wrap_future(found)


_loop: Loop | None = None
# The lock of each process is made at first use. One from before gevent's patch would block all greenlets, and so its holder.
_starting: dict[int, threading.Lock] = {}
_forking = threading.local()
# What a child has inherited must stay referenced: its finalizers would try to end the parent's calls.
_inherited: list[object] = []
# The threads of `call_aside`, and until when a fork waits for each.
_aside: dict[threading.Thread, float] = {}


def loop() -> Loop:
    global _loop
    if _loop is None:
        with _starting.setdefault(os.getpid(), threading.Lock()):
            if _loop is None:
                started = Loop()
                threading.Thread(target=started.serve, name="ticketrail-io", daemon=True).start()
                _loop = started
    return _loop


def submit[T](work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
    return asyncio.run_coroutine_threadsafe(work, loop())


def block[T](work: Coroutine[Any, Any, T]) -> T:
    future = submit(work)
    try:
        return future.result()
    finally:
        future.cancel()


async def wait[T](work: Coroutine[Any, Any, T]) -> T:
    return await asyncio.wrap_future(submit(work))


def post(to: asyncio.AbstractEventLoop, callback: Callable[..., object], *args: object) -> None:
    """Calls back on a caller's loop, unless that has been closed."""
    with contextlib.suppress(RuntimeError):
        to.call_soon_threadsafe(callback, *args)


async def cancel(tasks: Collection[asyncio.Task[Any]]) -> None:
    """Cancels until it has worked: grpclib swallows a cancellation that coincides with the end of a connection."""
    while pending := [task for task in tasks if not task.done()]:
        for task in pending:
            task.cancel()
        await asyncio.wait(pending, timeout=0.05)


def drive[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that blocks and never suspends. This lets `def` and `async def` handlers share one implementation."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise RuntimeError("expected blocking code, but it suspended")


def drive_on_thread[T](work: Coroutine[Any, Any, T], name: str) -> concurrent.futures.Future[T]:
    """As `drive`, on a thread that does not delay the exit."""
    future: concurrent.futures.Future[T] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(drive(work))
        except Exception as error:
            future.set_exception(error)

    with hidden_loop():
        threading.Thread(target=run, name=name, daemon=True).start()
    return future


async def call_aside[T](function: Callable[[], T], name: str) -> T:
    """Calls a function that never raises, on a thread that does not delay the exit."""
    result: asyncio.Future[T] = loop().create_future()
    context = contextvars.copy_context()
    thread = threading.Thread(
        target=lambda: post(result.get_loop(), result.set_result, context.run(function)), name=name, daemon=True
    )
    with hidden_loop():
        thread.start()
    _aside[thread] = monotonic() + _FORK_PATIENCE
    try:
        return await result
    finally:
        _aside.pop(thread, None)


def _before_fork() -> None:
    _forking.parked = _loop if _loop is not None and _loop.selector.busy.acquire(timeout=_FORK_PATIENCE) else None
    # In the child, a lock that such a function holds would stay locked.
    for thread, until in _aside.copy().items():
        if thread is not threading.current_thread():
            thread.join(max(0, until - monotonic()))


def _in_parent() -> None:
    if _forking.parked is not None:
        _forking.parked.selector.busy.release()


def _in_child() -> None:
    global _loop
    old, _loop = _loop, None
    _starting.clear()
    _aside.clear()
    if old is None:
        return
    _inherited.extend((old, asyncio.all_tasks(old)))
    old.set_exception_handler(lambda _loop, _context: None)
    # A copy of a socket would keep the parent's long poll open after its death. The numbers stay taken, because the socket
    # objects still own them.
    nothing = os.open(os.devnull, os.O_RDWR)
    for inherited in old.sockets:
        if inherited.fileno() >= 0:
            os.dup2(nothing, inherited.fileno(), inheritable=False)
    os.close(nothing)


if sys.platform != "win32":
    os.register_at_fork(before=_before_fork, after_in_parent=_in_parent, after_in_child=_in_child)
