"""Serves the attestation endpoint of the Python SDK (endpoints.ts), as the smallest ASGI server would.

test/interop/libraries/python has uvicorn and FastAPI.
"""

import asyncio
import sys
from collections.abc import MutableMapping
from typing import Any

from dstack import AsyncDstackClient, AsyncDstackClientV1

generation, socket, *certificates = sys.argv[1:]
client = AsyncDstackClientV1(socket) if generation == "v1" else AsyncDstackClient(socket)
endpoint = client.attestation_endpoint(certificates=certificates)


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    method, target, _ = (await reader.readuntil(b"\r\n\r\n")).split(b" ", 2)
    query, peer = target.partition(b"?")[2], writer.get_extra_info("peername")
    events = [{"type": "http.request"}]
    is_answered = False

    async def receive() -> MutableMapping[str, Any]:
        if events:
            return events.pop()
        await reader.read()
        return {"type": "http.disconnect"}

    async def send(message: MutableMapping[str, Any]) -> None:
        nonlocal is_answered
        is_answered = True
        if message["type"] == "http.response.start":
            headers = b"".join(b"%s: %s\r\n" % header for header in message["headers"])
            writer.write(b"HTTP/1.1 %d -\r\nconnection: close\r\n%s\r\n" % (message["status"], headers))
        else:
            writer.write(message["body"])

    asyncio.get_running_loop().call_soon(print, "asked")
    await endpoint({"type": "http", "method": method.decode(), "query_string": query, "client": peer}, receive, send)
    if not is_answered:
        print("left")
    writer.close()


async def main() -> None:
    server = await asyncio.start_server(serve, "127.0.0.1", 0, backlog=4096)
    print(server.sockets[0].getsockname()[1])
    await server.serve_forever()


asyncio.run(main())
