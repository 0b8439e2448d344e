"""The constructor and the context methods of the clients of both APIs."""

from typing import TYPE_CHECKING, Optional

from ._connection import TIMEOUT, AgentConnection

if TYPE_CHECKING:
    from typing_extensions import Self


class BlockingClient:
    def __init__(self, endpoint: Optional[str] = None, *, timeout: float = TIMEOUT) -> None:
        """
        :param endpoint: path of a unix socket, or an http(s) URL. Default: ``DSTACK_SIMULATOR_ENDPOINT``, else
            ``/var/run/dstack.sock``
        :param timeout: seconds a call may take
        """
        self._agent = AgentConnection(endpoint, timeout)

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        """Each call closes its own connection."""
