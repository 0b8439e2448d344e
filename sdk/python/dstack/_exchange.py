"""A call of the guest agent without its input and output, so that blocking and asynchronous clients share it.

A call is a generator. It yields each request, and gets the reply or the ``DstackError`` of the connection.
"""

import json
from collections.abc import Generator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from ._address import USE_SOCKET
from ._answer import Answer
from ._error import DstackError


class Request(NamedTuple):
    path: str
    body: bytes
    #: Seconds. None stands for the timeout of the client.
    timeout: float | None
    #: Without it, the request has a new connection to itself, and is sent only once.
    may_reuse: bool = False
    #: A stranger has caused it. Few of those are in progress, so they wait in no queue.
    is_strangers: bool = False


class Reply:
    """No tuple, whose ``repr`` would put a key into asyncio's log of slow tasks."""

    def __init__(self, status: int, body: bytes) -> None:
        self.status = status
        self.body = body


type Call[T] = Generator[Request, Reply, T]


def ask(
    path: str, message: Mapping[str, Any], timeout: float | None = None, *, is_strangers: bool = False
) -> Call[Answer]:
    """One method, such as ``/GetKey``. Fields that are ``None`` are not sent."""
    body = json.dumps({name: value for name, value in message.items() if value is not None})
    # An event is never repeated, since it may have been measured. So it risks no connection that the agent is closing.
    reply = yield Request(path, body.encode(), timeout, may_reuse=path != "/EmitEvent", is_strangers=is_strangers)
    try:
        fields = json.loads(reply.body) if reply.body else None
    except ValueError:
        if reply.status == 404:
            raise DstackError("REFUSED", (yield from _explain_404(path, timeout))) from None
        problem = f"the guest agent answered {path} with status {reply.status} and no JSON"
        if reply.status < 500:
            problem += f", so this may be another service. {USE_SOCKET}"
        raise DstackError("INVALID_ANSWER", problem) from None
    if reply.status == 200:
        return Answer(path, fields)
    refusal: dict[str, Any] = fields if isinstance(fields, dict) else {}
    said = {name: value for name, value in refusal.items() if isinstance(value, str)}
    problem = said.get("error", f"{path}: status {reply.status}")
    raise DstackError(said.get("code", "REFUSED"), problem, said.get("kms_code") or None)


def _explain_404(path: str, timeout: float | None) -> Call[str]:
    """On its socket, no agent answers 404 for a path without a version."""
    with suppress(DstackError):
        if not path.startswith("/v1/") or (yield Request("/Version", b"{}", timeout)).status == 404:
            return f"this address is not the guest agent's socket: it has no {path}. {USE_SOCKET}"
    return f"the guest agent is too old for this call: it has no {path}"
