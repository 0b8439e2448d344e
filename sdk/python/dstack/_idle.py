"""The idle connections to unix sockets, which all clients, threads and event loops of a process take in turn.

They are bare descriptors, so they belong to no event loop, and Python warns of none at its exit. There is no lock,
which a fork or a signal handler could find taken: a connection belongs to whoever removes it from the dictionary.
"""

import os
import socket
import sys
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPResponse

from ._address import is_url
from ._exchange import Request

#: An agent has 4,096 places for all its callers.
MAX_IDLE = 16

#: A path with its device and inode, because it may come to name the socket of another application.
type SocketFile = tuple[str, int, int]

#: The socket and the process of each descriptor, with the newest last.
_idle: dict[int, tuple[SocketFile, int]] = {}


def socket_file(address: str, request: Request) -> SocketFile | None:
    """None if the request must have a connection of its own. One to a URL can die unnoticed."""
    if sys.platform != "linux" or not request.may_reuse or is_url(address):
        return None
    try:
        found = os.stat(address)
    except OSError, ValueError:
        return None
    return address, found.st_dev, found.st_ino


def take(file: SocketFile | None) -> socket.socket | None:
    """A connection to that very file, for one request alone. It does not block, and no other may go to ``keep``."""
    return None if file is None else _take_idle(file) or _connect(file)


def _connect(file: SocketFile) -> socket.socket | None:
    """Connects through a descriptor, which no change of the path can redirect."""
    path, device, inode = file
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.setblocking(False)
    with suppress(OSError):
        descriptor = os.open(path, os.O_PATH)
        try:
            found = os.fstat(descriptor)
            if (found.st_dev, found.st_ino) == (device, inode):
                connection.connect(f"/proc/self/fd/{descriptor}")
                return connection
        finally:
            os.close(descriptor)
    connection.close()
    return None


def _take_idle(file: SocketFile) -> socket.socket | None:
    # A server that forks in C, such as uWSGI, runs no hook, so the process is compared too.
    wanted = (file, os.getpid())
    for descriptor, owner in reversed(_idle.copy().items()):
        if owner != wanted or (removed := _idle.pop(descriptor, None)) is None:
            continue
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM, 0, descriptor)
        # Another thread may have given the number to another connection since the copy.
        if removed == wanted and _is_quiet(connection):
            return connection
        connection.close()
    return None


def keep(file: SocketFile | None, connection: socket.socket, response: HTTPResponse) -> None:
    """Takes the descriptor away from ``connection`` if it can serve again. Call it only after the whole response."""
    if file is None or response.status != HTTPStatus.OK or response.will_close:
        return
    _idle[connection.detach()] = (file, os.getpid())
    _close_all_but(MAX_IDLE)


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
