import asyncio
import socket

from ._connection import CHUNK


class SocketReader:
    """Reads as ``asyncio.StreamReader`` does, but needs no transport, which would tie the socket to one event loop."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._unread = bytearray()

    async def read(self, length: int) -> bytes:
        if not self._unread:
            await self._receive()
        return self._cut(length)

    async def readline(self) -> bytes:
        while (end := self._unread.find(b"\n")) < 0:
            if len(self._unread) > CHUNK:
                raise ValueError("the line is too long")
            if not await self._receive():
                return self._cut(len(self._unread))
        return self._cut(end + 1)

    async def _receive(self) -> bool:
        """False at the end of the connection."""
        piece = await asyncio.get_running_loop().sock_recv(self._connection, CHUNK)
        self._unread += piece
        return bool(piece)

    def _cut(self, length: int) -> bytes:
        return self._unread.take_bytes(min(length, len(self._unread)))
