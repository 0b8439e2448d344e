"""Signs messages with a derived key, for clients that know a secret. See docs/guides/python-application.md."""

import hashlib
import hmac
import json
import os
import re
import signal
import ssl
import sys
import tempfile
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl

from dstack import DstackClient, DstackError

Reply = tuple[int, Mapping[str, str]]


class Service(ThreadingHTTPServer):
    def __init__(self, settings: Mapping[str, str]) -> None:
        self.greeting = settings.get("GREETING", "hello")
        self.token = settings["API_TOKEN"]
        self.agent = DstackClient()
        self.key = self.agent.get_key("my-api-key")
        tls = tls_context(self.agent, settings.get("DOMAIN", "localhost"), settings.get("ATTESTED_TLS") == "true")
        super().__init__((settings.get("HOST", "127.0.0.1"), int(settings.get("PORT", "8443"))), Handler)
        # Each handshake runs in its connection's thread, so that a silent client holds up nobody else.
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

    def attestation(self, query: list[tuple[str, str]]) -> Reply:
        # The evidence would hold none of these, and the client might believe that it does.
        if any(re.fullmatch(r"nonce|(report|user)[_-]?data", name.lower()) for name, _ in query):
            step = "ask for /attestation?challenge=1234, with random digits in place of 1234"
            return 400, {"error": f"this URL takes no nonce, report_data or user_data: {step}"}
        challenge = ",".join(value for name, value in query if name == "challenge")
        try:
            return 200, self.agent.answer_challenge(challenge)
        except DstackError as error:
            if error.code == "INVALID_CHALLENGE":
                return 400, {"error": str(error)}
            print(f"no evidence: {error}", file=sys.stderr)
            return 503, {"error": error.code}

    def sign(self, message: str, authorization: str) -> Reply:
        if not hmac.compare_digest(authorization.encode(), f"Bearer {self.token}".encode()):
            return 403, {"error": "wrong token"}
        return 200, {"mac": hmac.new(self.key, message.encode(errors="surrogateescape"), hashlib.sha256).hexdigest()}

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A client that leaves, or speaks no TLS, is not worth a traceback."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class Handler(BaseHTTPRequestHandler):
    server: Service
    timeout = 10

    def do_GET(self) -> None:
        status, answer = self.route()
        body = f"{json.dumps(answer)}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if status == 503:
            self.send_header("Retry-After", "1")
        if self.path.partition("?")[0] == "/attestation":
            # Lets a verifier page on another site read the evidence, which is public, and the errors.
            self.send_header("Access-Control-Allow-Origin", "*")
            self.send_header("Access-Control-Expose-Headers", "Retry-After")
        self.end_headers()
        self.wfile.write(body)

    def route(self) -> Reply:
        path, _, rest = self.path.partition("?")
        query = parse_qsl(rest, errors="surrogateescape")
        if path == "/attestation":
            return self.server.attestation(query)
        if path == "/sign":
            return self.server.sign(dict(query).get("message", ""), self.headers.get("Authorization", ""))
        return (200, {"greeting": self.server.greeting}) if path == "/" else (404, {"error": "no such path"})

    def log_message(self, format: str, *args: object) -> None:
        """Requests hold the users' messages, and a machine's logs may be public."""


def tls_context(agent: DstackClient, domain: str, attested: bool) -> ssl.SSLContext:
    """The key of an attested certificate can fetch all of the application's keys, unless the KMS binds sessions."""
    tls = agent.get_tls_key(subject=domain, alt_names=[domain], usage_ra_tls=attested)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    # The module reads keys from files only. This one is private, and the Compose file keeps /tmp in memory.
    with tempfile.NamedTemporaryFile("w") as file:
        print(tls.key, *tls.certificate_chain, sep="\n", file=file, flush=True)
        context.load_cert_chain(file.name)
    return context


def main() -> None:
    # Process 1 of a container ignores every signal that it has no handler for.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: sys.exit(0))
    if not os.environ.get("API_TOKEN"):
        sys.exit("API_TOKEN is missing or empty")
    try:
        service = Service(os.environ)
    except DstackError as error:
        sys.exit(str(error))
    with service:
        print(f"listening on https://{service.socket.getsockname()[0]}:{service.server_port}", flush=True)
        service.serve_forever()


if __name__ == "__main__":
    main()
