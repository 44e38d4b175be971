"""Delivers parcels. It does not extend its leases: call `Extend` if the work can outlast one."""

import logging

from rail import change, queues
from ticketrail.v1.queue_service_pb2 import ReceiveRequest, Settlement, SettleRequest

log = logging.getLogger("worker")

while True:
    # Waits up to 10 seconds for a message, and leases it for the queue's lease duration.
    for delivery in change(queues.Receive, ReceiveRequest(queue="parcels"), timeout=15).deliveries:
        settlement = Settlement(lease_token=delivery.lease_token)
        try:
            print("delivered:", delivery.message.body.decode(), flush=True)
            settlement.ack.SetInParent()
        except Exception as error:  # it is retried after a backoff
            log.exception("the delivery failed")
            settlement.retry.code, settlement.retry.text = type(error).__name__, str(error)[:100]
        (result,) = change(queues.Settle, SettleRequest(settlements=[settlement])).results
        if result.HasField("error"):  # the lease expired: another worker gets the message
            print(result.error.message, flush=True)
