"""The driver of the Python SDK (three-sdks.ts). Its argument chooses the clients: `blocking` or `asyncio`."""

import asyncio
import copy
import json
import os
import pickle
import re
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from dstack import (
    AsyncDstackClient,
    AsyncDstackClientV1,
    DstackClient,
    DstackClientV1,
    DstackError,
)

IS_ASYNC = sys.argv[1] == "asyncio"
Client, ClientV1 = (AsyncDstackClient, AsyncDstackClientV1) if IS_ASYNC else (DstackClient, DstackClientV1)


async def make(socket: str, call: str, arguments: list[Any], timeout: float = 30) -> Any:
    if call == "replayRtmrs":
        return (await make(socket, "getQuote", arguments)).replay_rtmrs()
    client = ClientV1(socket) if call.startswith("v1.") else Client(socket, timeout=timeout)
    method = re.sub("[A-Z]", lambda letter: f"_{letter[0].lower()}", call.replace("v1.", ""))
    numbers = [each for each in arguments if isinstance(each, int)]
    epochs = {"root_epoch": numbers[0], "app_epoch": numbers[1]} if numbers else {}
    result = getattr(client, method)(*(each for each in arguments if isinstance(each, str)), **epochs)
    return await result if IS_ASYNC else result


async def outcome(request: dict[str, Any]) -> dict[str, object]:
    try:
        timeout = request.get("timeoutMs", 30_000) / 1000
        result = await make(request["socket"], request["call"], request["arguments"], timeout)
    except DstackError as raised:
        # An error must keep its fields on the way out of a pool of processes.
        error = copy.copy(pickle.loads(pickle.dumps(raised)))
        return {"code": error.code, "kmsCode": error.kms_code, "text": str(error)}
    except ValueError as error:
        return {"code": "ANOTHER_ERROR", "kmsCode": None, "text": str(error)}
    text = result.hex() if isinstance(result, bytes) else json.dumps(result) if isinstance(result, bool) else ""
    return {"code": "OK", "kmsCode": None, "text": text}


def outcome_alone(request: dict[str, Any]) -> object:
    """A blocking call awaits nothing, so it needs no event loop with its files."""
    if IS_ASYNC:
        return asyncio.run(outcome(request))
    try:
        outcome(request).send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking call has awaited something")


async def in_tasks(requests: list[dict[str, Any]]) -> list[Any]:
    return await asyncio.gather(*map(outcome, requests))


def in_threads(requests: list[dict[str, Any]]) -> list[Any]:
    count = min(len(requests), 2000)
    with ThreadPoolExecutor(count, initializer=threading.Barrier(count).wait) as threads:
        return list(threads.map(outcome_alone, requests))


calls = json.load(sys.stdin)
if "CALLS_AT_ONCE" in os.environ:
    json.dump(asyncio.run(in_tasks(calls)) if IS_ASYNC else in_threads(calls), sys.stdout)
else:
    json.dump([outcome_alone(call) for call in calls], sys.stdout)
