"""What is sent, made within the send hooks. The body of each `with` makes the call, or writes the row."""

import contextlib
from collections.abc import Callable, Iterable, Iterator, MutableMapping
from contextlib import AbstractContextManager

from . import _changes, _dual_write, _pb
from ._bodies import Codec
from ._changes import Commit, EventOptions, Message, MessageOptions, StartOptions
from ._hooks import Hooks, Operation, Outgoing, Via

Headers = MutableMapping[str, str]


def _own_headers(made: _pb.NewMessage | _pb.NewEvent | _pb.StartSagaRequest) -> list[Headers]:
    return [made.headers]


def _no_headers(made: object) -> list[Headers]:
    return []


class Sends:
    def __init__(self, namespace: str, codec: Codec | None, hooks: Hooks, via: Via) -> None:
        self._namespace, self._codec, self._hooks, self._via = namespace, codec, hooks, via

    @contextlib.contextmanager
    def _hooked[T](
        self,
        operation: Operation,
        destination: str,
        make: Callable[[], T],
        headers_of: Callable[[T], Iterable[Headers]],
        count: int = 1,
    ) -> Iterator[T]:
        if self._via == "direct":
            _dual_write.require_no_transaction(operation)
        outgoing = Outgoing(operation=operation, destination=destination, count=count, via=self._via)
        with self._hooks.send(outgoing):
            # Only now, so that it carries the span that a hook has begun.
            made = make()
            if outgoing.headers:
                for own in headers_of(made):
                    own.update({name: value for name, value in outgoing.headers.items() if name not in own})
            yield made

    def _key(self, definition: str, id: str) -> _pb.SagaKey:
        # A row is a commit, which names the namespace for its part.
        return _changes.saga_key(definition, id, self._namespace if self._via == "direct" else "")

    def message(self, queue: str, body: object, options: MessageOptions) -> AbstractContextManager[_pb.NewMessage]:
        return self._hooked("send", queue, lambda: _changes.message(body, options, self._codec), _own_headers)

    def messages(self, queue: str, given: Iterable[object]) -> AbstractContextManager[list[_pb.NewMessage]]:
        if isinstance(given, str | bytes | dict):
            raise TypeError(f"expected a list of messages, but got a {type(given).__name__}")
        batch = [each if isinstance(each, Message) else Message(each) for each in given]

        def make() -> list[_pb.NewMessage]:
            return [_changes.message(each.body, each.options, self._codec) for each in batch]

        return self._hooked("send", queue, make, lambda made: [each.headers for each in made], len(batch))

    def event(self, topic: str, body: object, options: EventOptions) -> AbstractContextManager[_pb.NewEvent]:
        return self._hooked("publish", topic, lambda: _changes.event(body, options, self._codec), _own_headers)

    def start(
        self, definition: str, id: str, input: object, options: StartOptions
    ) -> AbstractContextManager[_pb.StartSagaRequest]:
        key = self._key(definition, id)
        return self._hooked("start", definition, lambda: _changes.start(key, input, options, self._codec), _own_headers)

    def signal(self, definition: str, id: str, step: str, output: object) -> AbstractContextManager[_pb.CompleteStepRequest]:
        key = self._key(definition, id)
        return self._hooked("signal", definition, lambda: _changes.signal(key, step, output, self._codec), _no_headers)

    def signal_failure(
        self, definition: str, id: str, step: str, code: str, text: str
    ) -> AbstractContextManager[_pb.CompleteStepRequest]:
        key, cuts = self._key(definition, id), self._via != "outbox"
        return self._hooked("signal", definition, lambda: _changes.signal_failure(key, step, code, text, cuts=cuts), _no_headers)

    def cancel(self, definition: str, id: str, reason: str) -> AbstractContextManager[_pb.CancelSagaRequest]:
        key, cuts = self._key(definition, id), self._via != "outbox"
        return self._hooked("cancel", definition, lambda: _changes.cancel(key, reason, cuts=cuts), _no_headers)

    def commit(self, commit: Commit) -> AbstractContextManager[_pb.CommitRequest]:
        def make() -> _pb.CommitRequest:
            # A handler's commit has no span of its own.
            return commit._request(self._namespace, self._codec, in_current_span=self._via == "direct")

        return self._hooked("commit", "", make, _changes.headers_of, commit._count())
