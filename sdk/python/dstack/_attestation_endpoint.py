"""``GET /attestation`` for ASGI and for servers with threads: the methods, statuses and headers."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, NamedTuple

from ._connection import AgentConnection
from ._endpoint_evidence import Body, EndpointEvidence, body_of
from ._endpoint_query import read_query
from ._error import DstackError
from ._warnings import warn_once

type Path = str | os.PathLike[str]
type Certificates = Path | Iterable[Path] | None
type Message = MutableMapping[str, Any]
type Receive = Callable[[], Awaitable[Message]]
type Send = Callable[[Message], Awaitable[None]]
type Reply = tuple[int, dict[str, str], Body]

#: Evidence is public, so a verifier page on another site may read it, and the errors too.
HEADERS = {
    "access-control-allow-origin": "*",
    "access-control-expose-headers": "Retry-After",
    "cache-control": "no-store",
}
METHODS = "GET, HEAD, OPTIONS"
#: The messages of these codes are written for strangers.
STATUSES = {"INVALID_CHALLENGE": 400, "NO_GPU_EVIDENCE": 501}
MAX_WARNINGS = 64


class EndpointResponse(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes


class AttestationEndpoint:
    """An ASGI application, which answers whatever path it is given. A client's ``attestation_endpoint`` makes it.

    It is no function, which Starlette would call with a request.
    """

    def __init__(self, agent: AgentConnection, path: str, certificates: Certificates) -> None:
        self._warned: set[str] = set()
        self._evidence = EndpointEvidence(agent, path, _read_certificates(certificates), self._warn)

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            for _ in ("startup", "shutdown"):
                await send({"type": f"{(await receive())['type']}.complete"})
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        elif scope["type"] == "http":
            await self._serve(scope, receive, send)

    def respond(self, query: str | bytes, address: str | None = "", method: str = "GET") -> EndpointResponse:
        """The same for a server with a thread for each request. It blocks, so it refuses to run in an event loop.

        ``query`` is the text behind the ``?``, and ``address`` is the IP address of the connection's other end.
        """
        if _is_in_event_loop():
            raise RuntimeError("respond would block this event loop: route to the endpoint by ASGI, or use a thread")
        text = query.decode("latin-1") if isinstance(query, bytes) else query
        status, headers, body = self._reply(method, self._begin(method, text, address or ""))
        return EndpointResponse(status, headers, b"".join(body))

    async def _serve(self, scope: Message, receive: Receive, send: Send) -> None:
        method, query = scope["method"], scope.get("query_string", b"").decode("latin-1")
        answer = self._begin(method, query, next(iter(scope.get("client") or ()), ""))
        if answer is not None and not await _comes_before_hang_up(answer, receive):
            return
        status, headers, (shared, own) = self._reply(method, answer)
        encoded = [(name.encode(), value.encode()) for name, value in headers.items()]
        # A server raises this once the caller has hung up.
        with suppress(OSError):
            await send({"type": "http.response.start", "status": status, "headers": encoded})
            await send({"type": "http.response.body", "body": shared + own})

    def _begin(self, method: str, query: str, address: str) -> Future[Body] | None:
        """None for a method that gets no evidence."""
        if method not in ("GET", "HEAD"):
            return None
        try:
            return self._evidence.answer(read_query(query), address)
        except DstackError as error:
            refusal: Future[Body] = Future()
            refusal.set_exception(error)
            return refusal

    def _reply(self, method: str, answer: Future[Body] | None) -> Reply:
        if method == "OPTIONS":
            return 204, {**HEADERS, "allow": METHODS, "access-control-allow-headers": "*"}, (b"", b"")
        if answer is None:
            status, headers, body = 405, {"allow": METHODS}, body_of({"error": "this URL takes GET"})
        else:
            error = answer.exception()
            status, headers, body = (200, {}, answer.result()) if error is None else self._refusal(error)
        content = {"content-type": "application/json", "content-length": str(sum(map(len, body)))}
        return status, {**HEADERS, **headers, **content}, (b"", b"") if method == "HEAD" else body

    def _refusal(self, error: BaseException) -> Reply:
        code = error.code if isinstance(error, DstackError) else "INTERNAL_ERROR"
        if code in STATUSES:
            return STATUSES[code], {}, body_of({"error": str(error), "code": code})
        if code != "RESOURCE_EXHAUSTED":
            self._warn(f"{error} ({code})", code)
        body = body_of({"error": "this site has no evidence now: try again in a second", "code": code})
        return 503, {"retry-after": "1"}, body

    def _warn(self, problem: str, kind: str | None = None) -> None:
        if (kind or problem) not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add(kind or problem)
            warn_once(f"the attestation endpoint: {problem}")


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


async def _comes_before_hang_up(answer: Future[Body], receive: Receive) -> bool:
    if answer.done():
        return True
    loop, ended = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        # The loop may be closed by now.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(ended.set)

    async def listen() -> None:
        with suppress(Exception):
            while (await receive())["type"] != "http.disconnect":
                await asyncio.sleep(0)
            answer.cancel()

    answer.add_done_callback(wake)
    listener = loop.create_task(listen())
    try:
        await ended.wait()
    finally:
        listener.cancel()
        answer.cancel()
    return not answer.cancelled()


def _read_certificates(certificates: Certificates) -> list[str]:
    given = [] if certificates is None else certificates
    paths = [os.fspath(path) for path in ([given] if isinstance(given, (str, bytes, os.PathLike)) else given)]
    # The message must not repeat the value, which may be a private key.
    if not all(isinstance(path, str) and path and "-----BEGIN" not in path and "\0" not in path for path in paths):
        raise TypeError("attestation_endpoint: certificates takes the paths of files or folders")
    return [os.path.abspath(path) for path in paths]
