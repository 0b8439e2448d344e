"""When a failed request is sent again. Docker starts containers in any order, and may restart the agent's."""

import time

from ._address import is_awaited, is_in_volume
from ._error import DstackError
from ._exchange import Request

#: Seconds between attempts to reach an agent that does not listen yet.
PAUSE = 0.1
#: Seconds for which a stranger's request waits for an agent that is away. It may hold a worker of the application.
STRANGERS_WAIT = 1.0
#: Outside a volume, broken connections after which a request is sent again.
MAX_REPEATS = 3


class Attempts:
    def __init__(self, request: Request, timeout: float, left: float) -> None:
        #: The request of the next attempt, and its seconds.
        self.request, self.left = request, left
        self._timeout = timeout
        self._until = time.monotonic() + (min(left, STRANGERS_WAIT) if request.is_strangers else left)
        self._is_repeatable = request.may_reuse
        self._breaks = 0

    def pause_after(self, address: str, error: DstackError) -> float:
        """Seconds before the next attempt. Raises ``error`` if there is none."""
        is_in_time = time.monotonic() < self._until
        self.left = self._timeout
        if is_in_time and is_awaited(address, error.__cause__):
            return PAUSE
        if not (self._is_repeatable and isinstance(error.__cause__, (ConnectionResetError, BrokenPipeError))):
            raise error
        self._breaks += 1
        self.request = self.request._replace(may_reuse=False)
        # The agent may only have closed an idle connection, and a new one then reaches it at once.
        if self._breaks == 1:
            return 0
        if is_in_time and (self._breaks <= MAX_REPEATS or is_in_volume(address)):
            return PAUSE
        raise error
