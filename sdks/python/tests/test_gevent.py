"""Under gevent, the I/O thread is a greenlet. It shares asyncio's running loop and current task with all others."""

import subprocess
import sys

import pytest

from support import environment
from ticketrail_client.testing import Server

PROGRAM = """
from gevent import monkey
monkey.patch_all()

import asyncio, sys, time
from ticketrail_client import Client

async def returns():
    pass

async def awaits():
    for _ in range(3):
        await asyncio.sleep(0.1)

async def blocks():
    time.sleep(0.3)

def handle(body):
    try:
        asyncio.run(globals()[sys.argv[2]]())
    finally:
        worker.stop()

queue = Client().queue(sys.argv[1])
queue.send(1)
worker = queue.worker(handle, concurrency=1)
print(worker.run().acked)
"""


@pytest.mark.parametrize("coroutine", ["returns", "awaits", "blocks"])
def test_a_handler_can_run_a_loop_of_its_own(server: Server, name: str, coroutine: str) -> None:
    command = [sys.executable, "-c", PROGRAM, name, coroutine]
    done = subprocess.run(command, env=environment(server), capture_output=True, text=True, timeout=60)
    assert (done.stdout, done.stderr) == ("1\n", "")
