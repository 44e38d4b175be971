"""Forks while a long poll waits, a lease is being extended, and another thread sends. Usage: forking.py QUEUE"""

import gc
import os
import signal
import sys
import threading
import time

from ticketrail_client import Client, Task

name = sys.argv[1]
client = Client()
began, finish, attempts, sent = threading.Event(), threading.Event(), [], []


def handle(body: str, task: Task) -> None:
    began.set()
    finish.wait()
    attempts.append((body, task.receive_count, task.stop_requested))


def sockets() -> set[str]:
    links = [f"/proc/self/fd/{fd}" for fd in os.listdir("/proc/self/fd")]
    inodes = {os.readlink(link)[8:-1] for link in links if os.path.exists(link)}
    with open("/proc/self/net/tcp") as table:
        return inodes & {line.split()[9] for line in table}


def keep_sending() -> None:
    while not finish.wait(0.002):
        sent.append(client.queue(f"{name}.parent").send("busy"))


worker = client.queue(name).worker(handle, lease=3).__enter__()
client.queue(name).send("before")
began.wait()
leased, connections = time.monotonic(), sockets()
sender = threading.Thread(target=keep_sending)
sender.start()
children = 0
# Past the first extension.
while children < 3 or time.monotonic() < leased + 1.2:
    children += 1
    if (child := os.fork()) == 0:
        signal.alarm(30)
        assert not sockets(), "the child has the parent's connection"
        client.queue(f"{name}.child").send("same")
        worker.__exit__()
        client.close()
        del client, worker
        gc.collect()
        # Not os._exit: the finalizers must run.
        sys.exit(0)
    assert os.waitpid(child, 0)[1] == 0
finish.set()
sender.join()
client.queue(name).send("after")
while len(attempts) < 2:
    time.sleep(0.01)
worker.__exit__()
assert sorted(attempts) == [("after", 1, False), ("before", 1, False)], attempts
assert len(connections) == 1 and sockets() == connections, "the parent had to connect again"
print(children, len(sent))
