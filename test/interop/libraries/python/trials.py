"""A key of sdk/python goes into common libraries, as an application's author would pass it."""

import asyncio
import io
import json
import logging
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import jwt
import structlog
import uvicorn
from check import check, equal, raises, true
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from dstack import AsyncDstackClient, DstackClient, legacy_text
from fastapi import FastAPI
from sqlalchemy import make_url
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.sessions import SessionMiddleware
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.routing import Route

agent = json.loads(Path(os.environ["INTEROP_SYSTEM"]).read_text())["agentSocket"]
client = DstackClient(agent)
key, other = client.get_key("shop"), client.get_key("bank")


def application(secret: object) -> Starlette:
    def login(request: Request) -> PlainTextResponse:
        request.session["user"] = "admin"
        return PlainTextResponse("")

    routes = [Route("/login", login), Route("/me", lambda request: PlainTextResponse(request.session.get("user", "nobody")))]
    return Starlette(routes=routes, middleware=[Middleware(SessionMiddleware, secret_key=secret)])


def get(app: Starlette, path: str, cookie: bytes = b"") -> tuple[bytes, bytes]:
    """The cookie and the body of the response."""
    sent = []

    async def send(message: dict) -> None:
        sent.append(message)

    asyncio.run(app({"type": "http", "method": "GET", "path": path, "headers": [(b"cookie", cookie)]}, None, send))
    return dict(sent[0]["headers"]).get(b"set-cookie", b"").split(b";")[0], sent[1]["body"]


with check("Starlette: takes a key only as text, and one application refuses the cookie of another"):
    true("key.hex()" in str(raises(TypeError, lambda: get(application(key), "/login"))), "no remedy")
    cookie, _ = get(application(key.hex()), "/login")
    equal(get(application(client.get_key("shop").hex()), "/me", cookie)[1], b"admin")
    equal(get(application(other.hex()), "/me", cookie)[1], b"nobody")

with check("PyJWT signs with the bytes"):
    token = jwt.encode({"sub": "a"}, key, "HS256")
    equal(jwt.decode(token, bytes(key), ["HS256"]), {"sub": "a"})
    raises(jwt.InvalidSignatureError, lambda: jwt.decode(token, other, ["HS256"]))

with check("cryptography encrypts under the bytes, or under the old text"):
    for secret in (lambda each: each, lambda each: legacy_text(each).encode()):
        sealed = AESGCM(secret(key)).encrypt(bytes(12), b"data", None)
        equal(AESGCM(secret(key)).decrypt(bytes(12), sealed, None), b"data")
        raises(InvalidTag, partial(AESGCM(secret(other)).decrypt, bytes(12), sealed, None))

with check("SQLAlchemy finds the whole password in a URL"):
    one, another = (make_url(f"postgresql://app:{each.hex()}@db/app") for each in (key, other))
    equal((one.password, one.host), (key.hex(), "db"))
    true(one.password != another.password and one.password not in str(one), "a constant, or shown")

with check("logging and structlog log neither the key nor its old text"):
    plain, fields = io.StringIO(), io.StringIO()
    logging.basicConfig(stream=plain)
    logging.getLogger("app").warning("key %r %s", key, {"key": key})
    for renderer in (structlog.processors.JSONRenderer(), structlog.dev.ConsoleRenderer(colors=False)):
        structlog.wrap_logger(structlog.PrintLogger(fields), [renderer]).info("got", key=key)
    equal(plain.getvalue(), f"WARNING:app:key {key!r} {{'key': {key!r}}}\n")
    equal(fields.getvalue().count(repr(key)), 2)
    true(not any(part in fields.getvalue() for part in (key.hex(), legacy_text(key), "\\x")), "a secret is in the log")


def visit(port: int, query: str) -> tuple[int, str, list[str]]:
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request("GET", f"/attestation{query}")
    with connection.getresponse() as response:
        return response.status, response.getheader("Cache-Control"), list(json.load(response))


endpoint = AsyncDstackClient(agent).attestation_endpoint()
routed = FastAPI()
routed.add_route("/attestation", endpoint)
for name, app in (("alone", endpoint), ("as a route of FastAPI", routed)):
    with check(f"uvicorn serves the attestation endpoint {name}"), socket.create_server(("127.0.0.1", 0)) as listener:
        server = uvicorn.Server(uvicorn.Config(app, lifespan="on", log_level="error"))
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        ask = partial(visit, listener.getsockname()[1])
        queries = [f"?challenge={(b'dstack/1+site/1:' + os.urandom(24)).hex()}" for _ in range(50)]
        with ThreadPoolExecutor(50) as pool:
            equal(list(pool.map(ask, queries)), [(200, "no-store", ["attestation", "site"])] * 50)
        equal(ask(""), (200, "no-store", ["attestation", "fresh", "age_seconds"]))
        equal(ask("?nonce=ab"), (400, "no-store", ["error", "code"]))
        server.should_exit = True
        thread.join()
