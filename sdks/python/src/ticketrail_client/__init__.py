"""The Python SDK of Ticketrail: queues, topics, workers and sagas.

`Client` blocks, and `AsyncClient` is for asyncio. `ticketrail_client.postgres` has the inbox for production, and
`ticketrail_client.testing` has help for tests.
"""

from ._aio import AsyncClient, AsyncQueue, AsyncSaga, AsyncTopic
from ._bodies import Codec
from ._changes import Commit, EventOptions, Message, MessageOptions, StartOptions
from ._client import Client, Queue, Saga, Topic
from ._errors import (
    DependencyUnavailableError,
    NoEffectError,
    PermanentError,
    RefusedError,
    RetryError,
    TaskError,
    TicketrailError,
    UnavailableError,
    UnknownOutcomeError,
)
from ._inbox import Inbox, MemoryInbox
from ._participant import AsyncParticipant, Participant
from ._results import Cancelled, Phase, Published, SagaInfo, Sent, Started, Worked
from ._run import WorkerState
from ._settings import ClientOptions, WorkerOptions
from ._task import Call, EventHeader, Output, SagaKey, SagaStep, Task
from ._worker import AsyncWorker, Worker

__version__ = "0.3.0"

__all__ = [
    "AsyncClient",
    "AsyncParticipant",
    "AsyncQueue",
    "AsyncSaga",
    "AsyncTopic",
    "AsyncWorker",
    "Call",
    "Cancelled",
    "Client",
    "ClientOptions",
    "Codec",
    "Commit",
    "DependencyUnavailableError",
    "EventHeader",
    "EventOptions",
    "Inbox",
    "MemoryInbox",
    "Message",
    "MessageOptions",
    "NoEffectError",
    "Output",
    "Participant",
    "PermanentError",
    "Phase",
    "Published",
    "Queue",
    "RefusedError",
    "RetryError",
    "Saga",
    "SagaInfo",
    "SagaKey",
    "SagaStep",
    "Sent",
    "StartOptions",
    "Started",
    "Task",
    "TaskError",
    "TicketrailError",
    "Topic",
    "UnavailableError",
    "UnknownOutcomeError",
    "Worked",
    "Worker",
    "WorkerOptions",
    "WorkerState",
]
