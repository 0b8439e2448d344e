"""Carries out the calls of an asynchronous client with asyncio, by the rules of ``_connection``."""

import asyncio
import io
import re
import socket
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse, IncompleteRead, LineTooLong
from types import SimpleNamespace
from typing import Any, cast
from urllib.parse import urlsplit
from weakref import WeakKeyDictionary

from ._address import agent_address, explain_failure, is_url
from ._attempts import Attempts
from ._call_queue import CallQueue, Turn
from ._connection import (
    CHUNK,
    MAX_ANSWER,
    AgentConnection,
    Connection,
    check_size,
    timed_out,
    write_request,
)
from ._error import DstackError
from ._exchange import Call, Reply, Request
from ._idle import keep, socket_file, take
from ._socket_reader import SocketReader

type Reader = asyncio.StreamReader | SocketReader

#: As many as ``http.client`` takes.
MAX_HEADERS = 100
#: Seconds between attempts to connect while the queue of the agent's socket is full.
QUEUE_PAUSE = 0.02

#: Each event loop has its own queues. Otherwise a blocking call in a loop would wait for the tasks that it stops.
_queues: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[tuple[str | None, str], CallQueue]] = WeakKeyDictionary()


class AsyncAgentConnection(Connection):
    async def run[T](self, call: Call[T]) -> T:
        with closing(call):
            try:
                request = next(call)
                while True:
                    try:
                        reply = await _post_in_turn(self._endpoint, request, self._timeout_of(request))
                    except DstackError as error:
                        request = call.throw(error)
                    else:
                        request = call.send(reply)
            except StopIteration as end:
                return cast(T, end.value)

    def blocking(self) -> AgentConnection:
        """The same connection for a thread."""
        return AgentConnection(self._endpoint, self._timeout)

    async def run_to_end[T](self, call: Call[T]) -> T:
        """The agent goes on with a cancelled call, so a call that holds one of a few places must go on too."""
        return await asyncio.shield(self.run(call))


async def _post_in_turn(endpoint: str | None, request: Request, timeout: float) -> Reply:
    if request.is_strangers:
        return await _post_when_there(endpoint, request, timeout, timeout)
    queues, name = _queues.setdefault(asyncio.get_running_loop(), {}), (endpoint, request.path)
    queue = queues.get(name) or queues.setdefault(name, CallQueue())
    gate = asyncio.Event()

    def wake() -> None:
        # The loop may be closed by now.
        with suppress(RuntimeError):
            gate.set()

    with Turn(queue, timeout, wake) as turn:
        while wait := turn.time_to_wait():
            with suppress(TimeoutError):
                async with asyncio.timeout(wait):
                    await gate.wait()
        return await _post_when_there(endpoint, request, timeout, turn.time_left())


async def _post_when_there(endpoint: str | None, request: Request, timeout: float, left: float) -> Reply:
    if not left:
        raise timed_out(request, timeout)
    attempts = Attempts(request, timeout, left)
    while True:
        address = agent_address(endpoint)
        try:
            return await _post(address, attempts.request, attempts.left)
        except TimeoutError:
            raise timed_out(request, timeout) from None
        except DstackError as error:
            pause = attempts.pause_after(address, error)
        await asyncio.sleep(pause)


async def _post(address: str, request: Request, timeout: float) -> Reply:
    try:
        async with asyncio.timeout(timeout):
            return await (_ask_url if is_url(address) else _ask_socket)(address, request)
    except TimeoutError:
        raise
    except (OSError, HTTPException, ValueError) as cause:
        raise DstackError("UNREACHABLE", explain_failure(address, cause)) from cause


async def _ask_url(address: str, request: Request) -> Reply:
    encoded = _encode(address, request)
    url = urlsplit(address)
    is_tls = url.scheme == "https"
    reader, writer = await asyncio.open_connection(
        url.hostname, url.port or (443 if is_tls else 80), ssl=is_tls or None
    )
    try:
        writer.write(encoded)
        return await _read_reply(reader, await _read_head(reader))
    finally:
        # `close` would wait for a peer that reads nothing.
        writer.transport.abort()


async def _ask_socket(path: str, request: Request) -> Reply:
    file = socket_file(path, request)
    shared = take(file)
    with shared or await _connected_socket(path) as connection:
        # An agent may refuse a request, and close the connection, before it has read all of it.
        with suppress(BrokenPipeError):
            await asyncio.get_running_loop().sock_sendall(connection, _encode(path, request))
        # Other tasks get their turn even if the agent always answers before the first read.
        await asyncio.sleep(0)
        reader = SocketReader(connection)
        head = await _read_head(reader)
        reply = await _read_reply(reader, head)
        if shared is not None and len(reply.body) == head.length:
            keep(file, shared, head)
        return reply


def _encode(address: str, request: Request) -> bytes:
    encoded = bytearray()
    connection = HTTPConnection(urlsplit(address).netloc if is_url(address) else "localhost")
    connection.sock = SimpleNamespace(sendall=encoded.extend)
    write_request(connection, address, request)
    return bytes(encoded)


async def _connected_socket(path: str) -> socket.socket:
    """asyncio would take the refusal of a full queue for a connection, and a burst of calls fills the queue."""
    # Other tasks get their turn even if a caller repeats a failing call without a pause.
    await asyncio.sleep(0)
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        while True:
            try:
                connection.connect(path)
                return connection
            except BlockingIOError:
                await asyncio.sleep(QUEUE_PAUSE)
    except BaseException:
        connection.close()
        raise


async def _read_head(reader: Reader) -> HTTPResponse:
    """Collects the status line and the headers. ``http.client`` then reads them, and refuses what is no HTTP."""
    while True:
        lines = [await _read_line(reader)]
        while lines[0].startswith(b"HTTP/") and lines[-1].rstrip(b"\r\n") and len(lines) <= MAX_HEADERS + 1:
            lines.append(await _read_line(reader))
        if lines[0].split()[1:2] != [b"%d" % HTTPStatus.CONTINUE]:
            return _parse_head(b"".join(lines))


def _parse_head(text: bytes) -> HTTPResponse:
    source: Any = SimpleNamespace(makefile=lambda _mode: io.BytesIO(text))
    head = HTTPResponse(source)
    head.begin()
    return head


async def _read_reply(reader: Reader, head: HTTPResponse) -> Reply:
    body = bytearray()
    if head.chunked:
        await _read_chunks(reader, body)
    else:
        await _read_into(reader, body, MAX_ANSWER + 1 if head.length is None else head.length)
    return Reply(head.status, bytes(body))


async def _read_chunks(reader: Reader, body: bytearray) -> None:
    while True:
        line = re.match(rb"([0-9a-fA-F]+)\s*[;\n]", await _read_line(reader))
        if line is None:
            raise IncompleteRead(b"")
        length = int(line[1], 16)
        if length == 0:
            return
        await _read_into(reader, body, length)
        await _read_line(reader)


async def _read_into(reader: Reader, body: bytearray, length: int) -> None:
    """Adds that many bytes to the body, or fewer if the connection ends."""
    end = len(body) + length
    while len(body) < end:
        piece = await reader.read(min(CHUNK, end - len(body)))
        if not piece:
            return
        body += piece
        check_size(len(body))


async def _read_line(reader: Reader) -> bytes:
    try:
        return await reader.readline()
    except ValueError:
        raise LineTooLong("a line") from None
