"""Carries out the calls of a blocking client: JSON over HTTP."""

import os
import socket
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import cast
from urllib.parse import urlsplit

from ._address import agent_address, explain_failure, is_url
from ._attempts import Attempts
from ._call_queue import CallQueue, Turn
from ._error import DstackError
from ._exchange import Call, Reply, Request
from ._idle import keep, socket_file, take

#: Seconds. Evidence takes the hardware up to a few.
TIMEOUT = 30.0
#: Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long.
MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024
CHUNK = 64 * 1024

#: By the process, because a fork has none of its parent's other threads, then by the endpoint and the method.
_queues: dict[tuple[int, str | None, str], CallQueue] = {}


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
                        reply = _post_in_turn(self._endpoint, request, self._timeout_of(request))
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


def _post_in_turn(endpoint: str | None, request: Request, timeout: float) -> Reply:
    if request.is_strangers:
        return _post_when_there(endpoint, request, timeout, timeout)
    name = (os.getpid(), endpoint, request.path)
    queue = _queues.get(name) or _queues.setdefault(name, CallQueue())
    # It is made for each call, so that it is gevent's once that has patched the module.
    gate = threading.Lock()
    gate.acquire()
    with Turn(queue, timeout, gate.release) as turn:
        while wait := turn.time_to_wait():
            gate.acquire(timeout=wait)
        return _post_when_there(endpoint, request, timeout, turn.time_left())


def _post_when_there(endpoint: str | None, request: Request, timeout: float, left: float) -> Reply:
    if not left:
        raise timed_out(request, timeout)
    attempts = Attempts(request, timeout, left)
    while True:
        address = agent_address(endpoint)
        try:
            return _post(address, attempts.request, attempts.left)
        except TimeoutError:
            raise timed_out(request, timeout) from None
        except DstackError as error:
            pause = attempts.pause_after(address, error)
        time.sleep(pause)


def _post(address: str, request: Request, timeout: float) -> Reply:
    deadline = time.monotonic() + timeout
    file = socket_file(address, request)
    connection = _open(address, timeout)
    try:
        if (shared := take(file)) is not None:
            connection.sock = shared
            shared.settimeout(timeout)
        # An agent may refuse a request, and close the connection, before it has read all of it.
        with suppress(BrokenPipeError):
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
        raise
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
