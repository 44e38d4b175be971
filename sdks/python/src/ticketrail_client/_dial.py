"""Opens TCP connections.

While a load balancer still lists a node that is gone, one attempt gets no answer at all, although the next would go elsewhere. So
an attempt that takes long gets company, and the first to end counts.
"""

import asyncio
import socket
from typing import Any

# The time between the starts of two attempts.
_STAGGER = 0.3


async def dial(host: str, port: int) -> socket.socket:
    addresses = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    attempts: list[asyncio.Task[socket.socket]] = []
    first = None
    try:
        while first is None:
            turn = len(attempts) % len(addresses)
            attempts.append(asyncio.create_task(_connect(addresses[turn:] + addresses[:turn])))
            ended, _ = await asyncio.wait(attempts, timeout=_STAGGER, return_when=asyncio.FIRST_COMPLETED)
            first = next(iter(ended), None)
        return first.result()
    finally:
        for attempt in attempts:
            if attempt is not first and not attempt.cancel() and attempt.exception() is None:
                attempt.result().close()


async def _connect(addresses: list[Any]) -> socket.socket:
    (family, kind, protocol, _, address), *others = addresses
    try:
        opened = socket.socket(family, kind, protocol)
        try:
            opened.setblocking(False)
            await asyncio.get_running_loop().sock_connect(opened, address)
        except BaseException:
            opened.close()
            raise
    except OSError:
        if not others:
            raise
        return await _connect(others)
    return opened
