"""The driver of the Python SDK (three-sdks.ts). Its argument chooses the clients: `blocking` or `asyncio`."""

import asyncio
import copy
import json
import pickle
import re
import sys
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


def make(socket: str, call: str, arguments: list[Any], timeout: float = 30) -> Any:
    if call == "replayRtmrs":
        return make(socket, "getQuote", arguments).replay_rtmrs()
    client = ClientV1(socket) if call.startswith("v1.") else Client(socket, timeout=timeout)
    method = re.sub("[A-Z]", lambda letter: f"_{letter[0].lower()}", call.replace("v1.", ""))
    numbers = [each for each in arguments if isinstance(each, int)]
    epochs = {"root_epoch": numbers[0], "app_epoch": numbers[1]} if numbers else {}
    result = getattr(client, method)(*(each for each in arguments if isinstance(each, str)), **epochs)
    return asyncio.run(result) if IS_ASYNC else result


def outcome(request: dict[str, Any]) -> dict[str, object]:
    try:
        result = make(request["socket"], request["call"], request["arguments"], request.get("timeoutMs", 30_000) / 1000)
    except DstackError as raised:
        # An error must keep its fields on the way out of a pool of processes.
        error = copy.copy(pickle.loads(pickle.dumps(raised)))
        return {"code": error.code, "kmsCode": error.kms_code, "text": str(error)}
    except ValueError as error:
        return {"code": "ANOTHER_ERROR", "kmsCode": None, "text": str(error)}
    text = result.hex() if isinstance(result, bytes) else json.dumps(result) if isinstance(result, bool) else ""
    return {"code": "OK", "kmsCode": None, "text": text}


json.dump([outcome(request) for request in json.load(sys.stdin)], sys.stdout)
