"""Calls the agent through a Python SDK, with the orders of orders.ts.

The arguments are the SDK's module, `blocking` or `asyncio`, and the agent's socket.
"""

import asyncio
import importlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

module, kind, socket = sys.argv[1:]
sdk = importlib.import_module(module)


def calls(client: Any) -> Iterator[Any]:
    """Begins each call of each order in turn."""
    for line in sys.stdin:
        order = json.loads(line)
        if "names" in order:
            yield from (client.get_key(name) for name in order["names"])
        else:
            data = Path(order["file"]).read_bytes()
            yield from (client.sign("ed25519", data) for _ in range(order["calls"]))
        print("null", flush=True)


def call_and_block() -> None:
    client = sdk.DstackClient(socket)
    # Upstream's client keeps its connection only inside `with`, whose result is its asynchronous client.
    with client:
        for result in calls(client):
            assert result.signature_chain


async def call_and_await() -> None:
    async with sdk.AsyncDstackClient(socket) as client:
        for call in calls(client):
            assert (await call).signature_chain


if kind == "asyncio":
    asyncio.run(call_and_await())
else:
    call_and_block()
