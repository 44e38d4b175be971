"""A worker of the saga steps `stock.reserve` and `stock.release`, in plain Python. From the folder of this repository:

    pip install grpcio grpcio-tools; python3 docs/examples/participant.py localhost:50000 shop.db
"""
import json, pathlib, sqlite3, sys, time
import grpc, grpc_tools
sys.path += [str(pathlib.Path(__file__).parents[2] / "proto"), str(pathlib.Path(grpc_tools.__file__).parent / "_proto")]
v1, services = grpc.protos_and_services("ticketrail/v1/queue_service.proto")  # makes the stubs
queues = services.QueueServiceStub(grpc.insecure_channel(sys.argv[1], [("grpc.max_reconnect_backoff_ms", 1000)]))
db = sqlite3.connect(sys.argv[2], isolation_level=None)
db.executescript("""
    CREATE TABLE IF NOT EXISTS inbox (key TEXT PRIMARY KEY, undone INTEGER NOT NULL, output BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS stock (item TEXT PRIMARY KEY, free INTEGER NOT NULL CHECK (free >= 0));
    INSERT OR IGNORE INTO stock VALUES ('cup', 10);""")


class Refused(Exception):
    """The step had no effect, and no other attempt can have one."""


def reserve(order):
    if not db.execute("UPDATE stock SET free = free - 1 WHERE item = ? AND free > 0", [order["item"]]).rowcount:
        raise Refused("SOLD_OUT", f"no {order['item']} is left")
    return b"shelf 7"


def release(order):
    db.execute("UPDATE stock SET free = free + 1 WHERE item = ?", [order["item"]])


def work(step, order):
    """Carries out a step or its undo, and returns the output. The change and its record in the inbox are one transaction."""
    if not step.saga.id:
        raise Refused("NO_SAGA", "the message belongs to no saga")
    key = "|".join([step.saga.namespace, step.saga.definition, step.step, step.saga.id])
    with db:  # commits, or rolls back if anything is raised
        db.execute("BEGIN IMMEDIATE")
        undone, output = db.execute("SELECT undone, output FROM inbox WHERE key = ?", [key]).fetchone() or (None, b"")
        if step.undo:
            if undone is None and step.new_undo:  # the undo comes from a migration, so the step may have run without this inbox
                if step.step_unknown:
                    raise Refused("NO_RECORD", "check whether the step took effect, undo that by hand, and complete the undo")
                undone = 0
            if undone == 0:  # what never happened needs no undo, …
                release(order)
            db.execute("INSERT OR REPLACE INTO inbox VALUES (?, 1, x'')", [key])  # … but a late call must find this
        elif undone:
            raise Refused("STEP_UNDONE", "the undo came first")
        elif undone is None:  # else it is a repeat, and the first output counts
            output = reserve(order)
            db.execute("INSERT INTO inbox VALUES (?, 0, ?)", [key, output])
    return b"" if step.undo else output


while True:
    try:
        for got in queues.Receive(v1.ReceiveRequest(queue="stock.reserve", more_queues=["stock.release"])).deliveries:
            verdict = v1.Settlement(lease_token=got.lease_token)
            try:
                verdict.ack.output = work(got.saga, json.loads(got.message.body))
            except Refused as refusal:
                verdict.reject.code, verdict.reject.text = refusal.args
            except Exception as error:  # the change is rolled back, and another attempt may succeed
                verdict.retry.code, verdict.retry.text = type(error).__name__, str(error)[:100]
            queues.Settle(v1.SettleRequest(settlements=[verdict]))  # if this is lost, the message comes again
    except grpc.RpcError as error:
        print(error.details(), file=sys.stderr)
        time.sleep(1)
