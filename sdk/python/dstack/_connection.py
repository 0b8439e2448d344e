"""Carries out the calls of a blocking client: JSON over HTTP."""

import socket
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import cast
from urllib.parse import urlsplit

from ._address import agent_address, explain_failure, is_awaited, is_url
from ._error import DstackError
from ._exchange import Call, Reply, Request
from ._idle import keep, socket_file, take

#: Seconds. Evidence takes the hardware up to a few.
TIMEOUT = 30.0
#: Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long.
MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024
CHUNK = 64 * 1024
#: Seconds between attempts to reach an agent that does not listen yet.
PAUSE = 0.1


class Connection:
    def __init__(self, endpoint: str | None, timeout: float) -> None:
        if endpoint and not isinstance(endpoint, str):
            raise TypeError(f"endpoint must be str, the path of a socket or a URL, not {type(endpoint).__name__}")
        self._endpoint = endpoint
        self._timeout = timeout

    def _timeout_of(self, request: Request) -> float:
        return self._timeout if request.timeout is None else request.timeout


class AgentConnection(Connection):
    def run[T](self, call: Call[T]) -> T:
        with closing(call):
            try:
                request = next(call)
                while True:
                    try:
                        reply = _post_when_there(self._endpoint, request, self._timeout_of(request))
                    except DstackError as error:
                        request = call.throw(error)
                    else:
                        request = call.send(reply)
            except StopIteration as end:
                return cast(T, end.value)


def write_request(connection: HTTPConnection, address: str, request: Request) -> None:
    prefix = urlsplit(address).path.rstrip("/") if is_url(address) else ""
    connection.request("POST", prefix + request.path, request.body, {"Content-Type": "application/json"})


def check_size(length: int) -> None:
    if length > MAX_ANSWER:
        raise DstackError("INVALID_ANSWER", f"the guest agent answered more than {MAX_ANSWER} bytes")


def timed_out(request: Request, timeout: float) -> DstackError:
    return DstackError("TIMEOUT", f"the guest agent did not answer {request.path} in {timeout:g} s")


def _post_when_there(endpoint: str | None, request: Request, timeout: float) -> Reply:
    """After a reboot Docker starts containers in any order, and the agent's container may restart at any time."""
    until = time.monotonic() + timeout
    while True:
        address = agent_address(endpoint)
        try:
            return _post(address, request, timeout)
        except DstackError as error:
            if not may_wait(address, error, until):
                raise
        time.sleep(PAUSE)


def may_wait(address: str, error: DstackError, until: float) -> bool:
    return is_awaited(address, error.__cause__) and time.monotonic() < until


def _post(address: str, request: Request, timeout: float) -> Reply:
    deadline = time.monotonic() + timeout
    file = socket_file(address, request)
    connection = _open(address, timeout)
    try:
        if (shared := take(file)) is not None:
            connection.sock = shared
            shared.settimeout(timeout)
        write_request(connection, address, request)
        response = connection.getresponse()
        body = bytearray()
        while True:
            chunk = response.read1(CHUNK)
            if not chunk:
                if shared is not None and response.length == 0:
                    keep(file, shared, response)
                return Reply(response.status, bytes(body))
            body += chunk
            check_size(len(body))
            if time.monotonic() > deadline:
                raise TimeoutError
    except TimeoutError:
        raise timed_out(request, timeout) from None
    except (OSError, HTTPException) as cause:
        raise DstackError("UNREACHABLE", explain_failure(address, cause)) from cause
    finally:
        connection.close()


def _open(address: str, timeout: float) -> HTTPConnection:
    if not is_url(address):
        return _UnixConnection(address, timeout)
    url = urlsplit(address)
    kind = HTTPSConnection if url.scheme == "https" else HTTPConnection
    return kind(url.netloc, timeout=timeout)


class _UnixConnection(HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)
