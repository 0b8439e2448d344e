"""The constructor and the context methods of the asynchronous clients of both APIs."""

from typing import Self

from ._async_connection import AsyncAgentConnection
from ._connection import TIMEOUT


class AsyncClient:
    def __init__(self, endpoint: str | None = None, *, timeout: float = TIMEOUT) -> None:
        """The arguments are those of ``DstackClient``."""
        self._agent = AsyncAgentConnection(endpoint, timeout)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        """The connections belong to the process, so a client has nothing to close."""
