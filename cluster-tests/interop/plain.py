"""What docs/how-to/without-an-sdk.md says, with gRPC's own client for Python: python3 plain.py HOST:PORT

On PYTHONPATH must be the stubs that this page makes for Python. Each function is one test. The program ends
with 1 at the first one that fails.
"""

import sys
import time
import uuid

import grpc
from google.protobuf.duration_pb2 import Duration
from ticketrail.v1 import admin_service_pb2_grpc, queue_service_pb2_grpc
from ticketrail.v1.admin_service_pb2 import CreateQueueRequest
from ticketrail.v1.common_pb2 import RequestId
from ticketrail.v1.message_pb2 import NewMessage
from ticketrail.v1.queue_pb2 import QueueSettings
from ticketrail.v1.queue_service_pb2 import Ack, EnqueueRequest, PeekRequest, ReceiveRequest, Settlement, SettleRequest


def enqueue(queues, queue, *bodies, **options):
    messages = [NewMessage(body=body) for body in bodies]
    return queues.Enqueue(EnqueueRequest(queue=queue, messages=messages, **options), timeout=10)


def receive(queues, queue, seconds=5, **options):
    return queues.Receive(ReceiveRequest(queue=queue, wait=Duration(seconds=seconds), **options), timeout=seconds + 5)


def ack(queues, *deliveries):
    settlements = [Settlement(lease_token=delivery.lease_token, ack=Ack()) for delivery in deliveries]
    return queues.Settle(SettleRequest(settlements=settlements), timeout=10).results


def refused(call):
    try:
        call()
    except grpc.RpcError as error:
        return error
    raise AssertionError("expected an error")


def a_repeat_takes_effect_once(queues):
    token = uuid.uuid4().bytes
    # `repeat` does no harm if no attempt has arrived before.
    first = enqueue(queues, "plain-once", b"a", request_id=RequestId(token=token, repeat=True))
    assert not first.position.replayed
    again = enqueue(queues, "plain-once", b"a", request_id=RequestId(token=token, repeat=True))
    assert again.position.replayed
    assert first.results[0].enqueued.message_id == again.results[0].enqueued.message_id
    error = refused(lambda: enqueue(queues, "plain-once", b"other", request_id=RequestId(token=token, repeat=True)))
    assert error.code() == grpc.StatusCode.INVALID_ARGUMENT, error
    assert "REQUEST_ID_REUSED" in str(error.trailing_metadata()), error
    assert len(queues.Peek(PeekRequest(queue="plain-once"), timeout=5).messages) == 1


def a_lost_answer_is_asked_for_again(queues):
    enqueue(queues, "plain-lost", b"a", b"b")
    token = uuid.uuid4().bytes
    lost = receive(queues, "plain-lost", max_messages=10, request_id=RequestId(token=token))
    assert not receive(queues, "plain-lost", 0).deliveries, "another receive gets nothing"
    again = receive(queues, "plain-lost", max_messages=10, request_id=RequestId(token=token, repeat=True))
    tokens = [delivery.lease_token for delivery in again.deliveries]
    assert tokens == [delivery.lease_token for delivery in lost.deliveries], again
    ack(queues, again.deliveries[0])
    rest = receive(queues, "plain-lost", max_messages=10, request_id=RequestId(token=token, repeat=True))
    assert [delivery.message.body for delivery in rest.deliveries] == [b"b"], "what is settled does not come again"


def a_cancelled_receive_keeps_nothing(queues):
    call = queues.Receive.future(ReceiveRequest(queue="plain-cancelled", wait=Duration(seconds=30)), timeout=35)
    time.sleep(0.2)
    call.cancel()
    enqueue(queues, "plain-cancelled", b"a")
    (delivery,) = receive(queues, "plain-cancelled").deliveries
    assert delivery.failures == 0, delivery
    ack(queues, delivery)


def a_deadline_shortens_the_wait(queues):
    begun = time.monotonic()
    answer = queues.Receive(ReceiveRequest(queue="plain-early", wait=Duration(seconds=30)), timeout=1)
    assert (len(answer.deliveries), time.monotonic() - begun < 1.5) == (0, True), answer


def a_refused_item_is_a_result_unless_all_or_nothing(queues):
    enqueue(queues, "plain-full", b"a")
    results = enqueue(queues, "plain-full", b"b", b"c").results
    assert [result.error.reason for result in results] == ["", "QUEUE_FULL"], results
    options = {"all_or_nothing": True, "request_id": RequestId(token=uuid.uuid4().bytes, repeat=True)}
    error = refused(lambda: enqueue(queues, "plain-full", b"d", **options))
    details = str(error.trailing_metadata())
    assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED, error
    assert "QUEUE_FULL" in details and "RetryInfo" in details, details
    # A refusal is no effect: once there is room, the same request takes effect.
    ack(queues, *receive(queues, "plain-full").deliveries)
    assert not enqueue(queues, "plain-full", b"d", **options).position.replayed


def answers_fit_into_four_mib(queues):
    for _ in range(3):
        enqueue(queues, "plain-large", *[bytes(1 << 20)] * 3)
    first = receive(queues, "plain-large", max_messages=100)
    assert (len(first.deliveries), first.ByteSize() < 4 << 20) == (3, True), first.ByteSize()
    page = queues.Peek(PeekRequest(queue="plain-large"), timeout=5)
    assert (len(page.messages), page.ByteSize() < 4 << 20) == (3, True), page.ByteSize()
    error = refused(lambda: receive(queues, "plain-large", max_messages=100, max_bytes=8 << 20))
    assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED, error


TESTS = [
    a_repeat_takes_effect_once,
    a_lost_answer_is_asked_for_again,
    a_cancelled_receive_keeps_nothing,
    a_deadline_shortens_the_wait,
    a_refused_item_is_a_result_unless_all_or_nothing,
    answers_fit_into_four_mib,
]


def main(address):
    with grpc.insecure_channel(address) as channel:
        queues = queue_service_pb2_grpc.QueueServiceStub(channel)
        full = CreateQueueRequest(queue="plain-full", settings=QueueSettings(max_depth=2))
        admin_service_pb2_grpc.AdminServiceStub(channel).CreateQueue(full, timeout=10)
        for test in TESTS:
            test(queues)
            print("ok", test.__name__, flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
