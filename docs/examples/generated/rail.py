"""The stubs, and a call that is retried under one request id, so that it takes effect once."""

import random
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

import grpc
from ticketrail.v1 import commit_service_pb2_grpc, queue_service_pb2_grpc

channel = grpc.insecure_channel("localhost:50000", [("grpc.keepalive_time_ms", 20_000)])
queues = queue_service_pb2_grpc.QueueServiceStub(channel)
commits = commit_service_pb2_grpc.CommitServiceStub(channel)

REFUSED = {
    "INVALID_ARGUMENT", "NOT_FOUND", "ALREADY_EXISTS", "FAILED_PRECONDITION", "UNIMPLEMENTED", "PERMISSION_DENIED", "UNAUTHENTICATED",
}


def change(call: Callable[..., Any], request: Any, timeout: float = 10) -> Any:
    """Retries until the outcome is known, for at most two minutes."""
    request.request_id.token = uuid.uuid4().bytes
    give_up = time.monotonic() + 120
    while True:
        try:
            return call(request, timeout=timeout)
        except grpc.RpcError as error:
            if error.code().name in REFUSED or time.monotonic() > give_up:
                raise
            print("retrying:", error.details(), file=sys.stderr)
            request.request_id.repeat = True
            time.sleep(random.uniform(0, 1))
