"""The Python SDK of Ticketrail: queues, topics, workers and sagas.

`Client` blocks, and `AsyncClient` is for asyncio. The submodules `postgres`, `sqlalchemy` and `django` have the inboxes for
production, `schema` has the SQL of their tables, and `testing` has help for tests.
"""

from ._adapters import AsyncOutboxAdapter, OutboxAdapter
from ._aio import AsyncClient, AsyncQueue, AsyncSaga, AsyncTopic
from ._aio_outbox import AsyncOutbox, AsyncOutboxQueue, AsyncOutboxSaga, AsyncOutboxTopic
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
from ._hooks import Hook, Outgoing
from ._inbox import Inbox, MemoryInbox
from ._outbox import Outbox, OutboxQueue, OutboxSaga, OutboxTopic
from ._participant import AsyncParticipant, Participant
from ._results import (
    Cancelled,
    Failure,
    First,
    FirstState,
    MessageResult,
    Phase,
    Published,
    QueueCounts,
    SagaFailure,
    SagaInfo,
    Sent,
    Started,
    Worked,
)
from ._rows import OutboxRow
from ._run import WorkerState
from ._schedules import AsyncSchedule, Schedule, ScheduleInfo, ScheduleOptions, Triggered
from ._settings import ClientOptions, WorkerOptions
from ._task import Call, EventHeader, Output, SagaKey, SagaStep, Task
from ._tokens import TokenRequest
from ._worker import AsyncWorker, Worker

__version__ = "0.5.0"

__all__ = [
    "AsyncClient",
    "AsyncOutbox",
    "AsyncOutboxAdapter",
    "AsyncOutboxQueue",
    "AsyncOutboxSaga",
    "AsyncOutboxTopic",
    "AsyncParticipant",
    "AsyncQueue",
    "AsyncSaga",
    "AsyncSchedule",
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
    "Failure",
    "First",
    "FirstState",
    "Hook",
    "Inbox",
    "MemoryInbox",
    "Message",
    "MessageOptions",
    "MessageResult",
    "NoEffectError",
    "Outbox",
    "OutboxAdapter",
    "OutboxQueue",
    "OutboxRow",
    "OutboxSaga",
    "OutboxTopic",
    "Outgoing",
    "Output",
    "Participant",
    "PermanentError",
    "Phase",
    "Published",
    "Queue",
    "QueueCounts",
    "RefusedError",
    "RetryError",
    "Saga",
    "SagaFailure",
    "SagaInfo",
    "SagaKey",
    "SagaStep",
    "Schedule",
    "ScheduleInfo",
    "ScheduleOptions",
    "Sent",
    "StartOptions",
    "Started",
    "Task",
    "TaskError",
    "TicketrailError",
    "TokenRequest",
    "Topic",
    "Triggered",
    "UnavailableError",
    "UnknownOutcomeError",
    "Worked",
    "Worker",
    "WorkerOptions",
    "WorkerState",
]
