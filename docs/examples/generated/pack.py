"""Turns each order into a parcel. The commit acks and enqueues, or does neither, even across crashes."""

import grpc
from rail import change, commits, queues
from ticketrail.v1.commit_service_pb2 import CommitRequest, Enqueue
from ticketrail.v1.queue_service_pb2 import Ack, ReceiveRequest, Settlement

while True:
    for order in change(queues.Receive, ReceiveRequest(queue="orders"), timeout=15).deliveries:
        commit = CommitRequest(
            settle=[Settlement(lease_token=order.lease_token, ack=Ack())],
            enqueue=[Enqueue(queue="parcels", message={"body": b"a box with " + order.message.body})],
        )
        try:
            change(commits.Commit, commit)
        except grpc.RpcError as error:  # LEASE_LOST: another worker has the order, and no parcel was sent
            print(error.details(), flush=True)
