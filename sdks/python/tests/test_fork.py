import signal
import subprocess
import sys
from pathlib import Path

from support import environment, stats
from ticketrail_client.testing import Server


def run(server, *arguments):
    command = [sys.executable, "-W", "ignore::DeprecationWarning", *arguments]
    done = subprocess.run(command, env=environment(server), capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def test_children_use_the_client_and_leave_the_parent_alone(server, name):
    children, sent = map(int, run(server, Path(__file__).with_name("forking.py"), name).split())
    assert stats(server, f"{name}.child")["enqueued"] == children
    assert stats(server, f"{name}.parent")["enqueued"] == sent
    assert [stats(server, name)[count] for count in ("acked", "failed")] == [2, 0]


def test_a_handlers_child_dies_of_sigterm_and_the_worker_goes_on(server, name):
    program = """
import multiprocessing, os, signal, sys, time
from ticketrail_client import Client

def handle(body):
    context = multiprocessing.get_context("fork")
    ready = context.Event()
    child = context.Process(target=lambda: (ready.set(), time.sleep(20)))
    child.start()
    ready.wait()
    child.terminate()
    child.join()
    print(child.exitcode)
    if body == "last":
        os.kill(os.getpid(), signal.SIGTERM)

queue = Client().queue(sys.argv[1])
queue.send_many(["first", "last"])
print(queue.worker(handle, concurrency=1).run(signals=True).acked, signal.getsignal(signal.SIGTERM) is signal.SIG_DFL)
"""
    assert run(server, "-c", program, name).split() == [str(-signal.SIGTERM), str(-signal.SIGTERM), "2", "True"]


def test_a_child_that_is_patched_after_the_fork_starts_its_thread_under_a_patched_lock(server: object, name: str) -> None:
    # As gevent does, this replaces the locks. There, `Thread.start` yields, and an older lock would block every greenlet.
    program = """
import os, sys, threading
from ticketrail_client import Client

client = Client()
if os.fork() == 0:
    make_lock, start, patched = threading.Lock, threading.Thread.start, []

    def lock():
        made = make_lock()
        patched.append(made)
        return made

    def start_and_report(thread):
        if thread.name == "ticketrail-io":
            print(any(made.locked() for made in patched), flush=True)
        start(thread)

    threading.Lock, threading.Thread.start = lock, start_and_report
    client.queue(sys.argv[1]).send(1)
    os._exit(0)
os.wait()
"""
    assert run(server, "-c", program, name).split() == ["True"]


def test_a_child_has_none_of_its_parents_gatherings(server: Server, name: str) -> None:
    # Four sends wait for room, and a fifth gathers without a time limit. The child's send is a duplicate, which needs no room.
    program = """
import os, signal, sys, threading, time
from ticketrail_client import Client, _core, _sharing

_sharing._LONGEST_WAIT = 3_600
# So the sends to the full queue stay in flight.
_core.Attempts.after = lambda *_: 3_600
client = Client(timeout=300)
queue = client.queue(sys.argv[1])
queue.send(0, dedup_id="first")
senders = [threading.Thread(target=queue.send, args=(1,), daemon=True) for _ in range(5)]
for sender in senders:
    sender.start()
while not any(gathering.waiting for gathering in list(client._core.gatherings.values())):
    time.sleep(0.01)
if (child := os.fork()) == 0:
    signal.alarm(30)
    print(queue.send(0, dedup_id="first").duplicate)
    sys.exit(0)
print(os.waitpid(child, 0)[1])
"""
    server.apply(f"queues: {{ {name}: {{ max_depth: 1 }} }}")
    assert run(server, "-c", program, name).split() == ["True", "0"]
    assert stats(server, name)["enqueued"] == 1
