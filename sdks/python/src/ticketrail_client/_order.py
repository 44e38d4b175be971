"""The order in which a receive names its queues: undos first, then later steps, so that sagas finish before new ones begin."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from . import _pb

_UNDO_RANK = 2**32
# One in so many receives ignores the ranks, so that no queue starves.
_FAIR_EVERY = 16


class QueueOrder:
    def __init__(self, queues: Sequence[str], with_steps: Collection[str]) -> None:
        # Sorting is stable, so of two equal queues the one that was registered later comes first.
        self._ranks = {queue: _UNDO_RANK - (queue in with_steps) for queue in reversed(queues)}
        # The number of the last receive that brought a message of each queue.
        self._served = dict.fromkeys(queues, 0)
        self._receives = 0

    def next(self) -> list[str]:
        self._receives += 1
        if self._receives % _FAIR_EVERY == 0:
            return sorted(self._ranks, key=lambda queue: (self._served[queue], -self._ranks[queue]))
        return sorted(self._ranks, key=lambda queue: (-self._ranks[queue], self._served[queue]))

    def note(self, deliveries: Iterable[_pb.Delivery]) -> None:
        if len(self._ranks) == 1:
            return
        for delivery in deliveries:
            if (queue := delivery.message.queue) in self._ranks:
                self._served[queue] = self._receives
                if delivery.HasField("saga") and not delivery.saga.undo:
                    self._ranks[queue] = min(self._ranks[queue], delivery.saga.steps_before)
