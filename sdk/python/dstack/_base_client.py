"""The constructor and the context methods of the clients of both APIs."""

from typing import Self

from ._connection import TIMEOUT, AgentConnection


class BlockingClient:
    def __init__(self, endpoint: str | None = None, *, timeout: float = TIMEOUT) -> None:
        """
        :param endpoint: path of a unix socket, or an http(s) URL. Default: ``DSTACK_SIMULATOR_ENDPOINT``, else
            ``/var/run/dstack.sock``
        :param timeout: seconds a call may take
        """
        self._agent = AgentConnection(endpoint, timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """The connections belong to the process, so a client has nothing to close."""
