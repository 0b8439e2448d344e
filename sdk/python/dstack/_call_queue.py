"""The calls of a process take turns, so that a burst needs neither many files nor many of the agent's connections.

There is no lock, which a fork, a signal handler or a greenlet could find taken: a place or a waiting call belongs to
whoever removes it from its deque.
"""

import math
import time
from collections import deque
from collections.abc import Callable
from typing import Self

#: Calls in progress in one queue. As many connections are kept, so a burst opens no others.
MAX_IN_PROGRESS = 16
#: Seconds. A queue with responses this quick will end. One of slow quotes could grow for ever, so its calls time out.
QUICK = 1.0


class CallQueue:
    """Each method of each agent has its own, so calls that wait for a quote or for the KMS hold up no other method."""

    def __init__(self) -> None:
        self.free = deque(range(MAX_IN_PROGRESS))
        self.waiting: deque[Turn] = deque()
        self.answered_at = self.quick_at = -math.inf

    def hand_out(self) -> None:
        while self.waiting:
            try:
                place = self.free.pop()
            except IndexError:
                return
            try:
                turn = self.waiting.popleft()
            except IndexError:
                self.free.append(place)
            else:
                turn.begin()


class Turn:
    """The stay of one call in a queue, as a context manager. ``wake`` is called when the call may begin."""

    def __init__(self, queue: CallQueue, timeout: float, wake: Callable[[], object]) -> None:
        self._queue, self._timeout, self._wake = queue, timeout, wake
        self._queued_at = time.monotonic()
        self._begun_at: float | None = None

    def __enter__(self) -> Self:
        self._queue.waiting.append(self)
        self._queue.hand_out()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        queue = self._queue
        if self._begun_at is None:
            try:
                return queue.waiting.remove(self)
            except ValueError:
                # Another thread is just giving it a place.
                pass
        elif error is None:
            queue.answered_at = time.monotonic()
            if queue.answered_at - self._begun_at < QUICK:
                queue.quick_at = queue.answered_at
        queue.free.append(0)
        return queue.hand_out()

    def begin(self) -> None:
        self._begun_at = time.monotonic()
        self._wake()

    def time_to_wait(self) -> float:
        """Seconds after which to ask again. It is 0 once the call has its place, or has waited too long."""
        return max(0, self._left_since(self._queue.quick_at)) if self._begun_at is None else 0

    def time_left(self) -> float:
        """Seconds for the call itself, or 0 without a place. Its wait counts only since the agent's last response."""
        return 0 if self._begun_at is None else max(0, self._left_since(self._queue.answered_at))

    def _left_since(self, moment: float) -> float:
        return max(self._queued_at, moment) + self._timeout - time.monotonic()
