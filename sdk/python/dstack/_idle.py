"""The idle connections to unix sockets, which all clients, threads and event loops of a process take in turn.

They are bare descriptors, so they belong to no event loop, and Python warns of none at its exit. There is no lock,
which a fork or a signal handler could find taken: a connection belongs to whoever removes it from the dictionary.
"""

import os
import socket
from http import HTTPStatus
from http.client import HTTPResponse

from ._exchange import Request

#: An agent has 4,096 places for all its callers.
MAX_IDLE = 16

#: The address and the process of each descriptor, with the newest last.
_idle: dict[int, tuple[str, int]] = {}


def take(address: str, request: Request) -> socket.socket | None:
    """An idle connection for this request alone, which does not block."""
    if not _may_reuse(address, request):
        return None
    # A server that forks in C, such as uWSGI, runs no hook, so the process is compared too.
    wanted = (address, os.getpid())
    for descriptor, owner in reversed(_idle.copy().items()):
        if owner != wanted or (removed := _idle.pop(descriptor, None)) is None:
            continue
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM, 0, descriptor)
        # Another thread may have given the number to another connection since the copy.
        if removed == wanted and _is_quiet(connection):
            return connection
        connection.close()
    return None


def keep(address: str, request: Request, connection: socket.socket, response: HTTPResponse) -> None:
    """Takes the descriptor away from ``connection`` if it can serve again. Call it only after the whole response."""
    if not _may_reuse(address, request) or response.status != HTTPStatus.OK or response.will_close:
        return
    _idle[connection.detach()] = (address, os.getpid())
    _close_all_but(MAX_IDLE)


def _may_reuse(address: str, request: Request) -> bool:
    """A connection to a URL can die unnoticed, and after ``chdir`` a relative path may name another application."""
    return request.may_reuse and address.startswith("/")


def _is_quiet(connection: socket.socket) -> bool:
    """False if the agent has closed the connection, or has sent what nobody asked for."""
    connection.setblocking(False)
    try:
        connection.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _close_all_but(newest: int) -> None:
    for descriptor in list(reversed(_idle.copy()))[newest:]:
        if _idle.pop(descriptor, None) is not None:
            os.close(descriptor)


# A child may give up its right to the socket, so it inherits no way to the keys. Windows cannot fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _close_all_but(0))
