"""Sends three orders."""

from rail import change, queues
from ticketrail.v1.message_pb2 import NewMessage
from ticketrail.v1.queue_service_pb2 import EnqueueRequest

for table in range(1, 4):
    message = NewMessage(body=f"pizza for table {table}".encode(), tags={"table": str(table)})
    # With all_or_nothing, a rejected message fails the call. Otherwise the error is in its result.
    sent = change(queues.Enqueue, EnqueueRequest(queue="orders", messages=[message], all_or_nothing=True))
    print("on disk:", sent.results[0].enqueued.message_id)
