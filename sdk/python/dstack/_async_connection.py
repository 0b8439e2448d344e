"""Carries out the calls of an asynchronous client on asyncio's streams, by the rules of ``_connection``."""

import asyncio
import io
import re
import socket
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse, IncompleteRead, LineTooLong
from types import SimpleNamespace
from typing import Any, cast
from urllib.parse import urlsplit

from ._address import agent_address, explain_failure, is_url
from ._connection import (
    CHUNK,
    MAX_ANSWER,
    PAUSE,
    AgentConnection,
    Connection,
    check_size,
    may_wait,
    timed_out,
    write_request,
)
from ._error import DstackError
from ._exchange import Call, Reply, Request

#: As many as ``http.client`` takes.
MAX_HEADERS = 100
#: Seconds between attempts to connect while the queue of the agent's socket is full.
QUEUE_PAUSE = 0.02


class AsyncAgentConnection(Connection):
    async def run[T](self, call: Call[T]) -> T:
        with closing(call):
            try:
                request = next(call)
                while True:
                    try:
                        reply = await _post_when_there(self._endpoint, request, self._timeout_of(request))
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


async def _post_when_there(endpoint: str | None, request: Request, timeout: float) -> Reply:
    until = time.monotonic() + timeout
    while True:
        address = agent_address(endpoint)
        try:
            return await _post(address, request, timeout)
        except DstackError as error:
            if not may_wait(address, error, until):
                raise
        await asyncio.sleep(PAUSE)


async def _post(address: str, request: Request, timeout: float) -> Reply:
    try:
        async with asyncio.timeout(timeout):
            return await _exchange(address, request)
    except TimeoutError:
        raise timed_out(request, timeout) from None
    except (OSError, HTTPException, ValueError) as cause:
        raise DstackError("UNREACHABLE", explain_failure(address, cause)) from cause


async def _exchange(address: str, request: Request) -> Reply:
    encoded = _encode(address, request)
    reader, writer = await _connect(address)
    try:
        writer.write(encoded)
        head = await _read_head(reader)
        body = bytearray()
        if head.chunked:
            await _read_chunks(reader, body)
        else:
            await _read_into(reader, body, MAX_ANSWER + 1 if head.length is None else head.length)
        return Reply(head.status, bytes(body))
    finally:
        # `close` would wait for a peer that reads nothing.
        writer.transport.abort()


def _encode(address: str, request: Request) -> bytes:
    encoded = bytearray()
    connection = HTTPConnection(urlsplit(address).netloc if is_url(address) else "localhost")
    connection.sock = SimpleNamespace(sendall=encoded.extend)
    write_request(connection, address, request)
    return bytes(encoded)


async def _connect(address: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if is_url(address):
        url = urlsplit(address)
        is_tls = url.scheme == "https"
        return await asyncio.open_connection(url.hostname, url.port or (443 if is_tls else 80), ssl=is_tls or None)
    return await asyncio.open_unix_connection(sock=await _connected_socket(address))


async def _connected_socket(path: str) -> socket.socket:
    """asyncio would take the refusal of a full queue for a connection, and a burst of calls fills the queue."""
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


async def _read_head(reader: asyncio.StreamReader) -> HTTPResponse:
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


async def _read_chunks(reader: asyncio.StreamReader, body: bytearray) -> None:
    while True:
        line = re.match(rb"([0-9a-fA-F]+)\s*[;\n]", await _read_line(reader))
        if line is None:
            raise IncompleteRead(b"")
        length = int(line[1], 16)
        if length == 0:
            return
        await _read_into(reader, body, length)
        await _read_line(reader)


async def _read_into(reader: asyncio.StreamReader, body: bytearray, length: int) -> None:
    """Adds that many bytes to the body, or fewer if the connection ends."""
    end = len(body) + length
    while len(body) < end:
        piece = await reader.read(min(CHUNK, end - len(body)))
        if not piece:
            return
        body += piece
        check_size(len(body))


async def _read_line(reader: asyncio.StreamReader) -> bytes:
    try:
        return await reader.readline()
    except ValueError:
        raise LineTooLong("a line") from None
