"""Signs messages with a derived key, for clients that know a secret. See README.md."""

import hashlib
import hmac
import json
import os
import signal
import ssl
import sys
import tempfile
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

from dstack import DstackClient, DstackError, TlsKey

Reply = tuple[int, Mapping[str, str]]


class Service(ThreadingHTTPServer):
    #: Connections that may wait to be accepted. The default of 5 is too few for a crowd of verifiers.
    request_queue_size = 1024

    def __init__(self, settings: Mapping[str, str], folder: str) -> None:
        self.greeting = settings.get("GREETING", "hello")
        self.token = settings["API_TOKEN"]
        agent = DstackClient()
        self.key = agent.get_key("my-api-key")
        domain = settings.get("DOMAIN", "localhost")
        tls = agent.get_tls_key(subject=domain, alt_names=[domain], usage_ra_tls=settings.get("ATTESTED_TLS") == "true")
        certificate = Path(folder, "server.crt")
        certificate.write_text("\n".join(tls.certificate_chain))
        # The evidence names the key of this certificate, so a verifier knows that its connection ends here.
        self.attestation = agent.attestation_endpoint(certificates=[certificate])
        super().__init__((settings.get("HOST", "127.0.0.1"), int(settings.get("PORT", "8443"))), Handler)
        # Each handshake runs in its connection's thread, so that a silent client holds up nobody else.
        self.socket = tls_context(tls).wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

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
        path, _, query = self.path.partition("?")
        if path == "/attestation":
            status, headers, body = self.server.attestation.respond(query, self.client_address[0])
        else:
            status, answer = self.route(path, dict(parse_qsl(query, errors="surrogateescape")))
            body = f"{json.dumps(answer)}\n".encode()
            headers = {"content-type": "application/json", "content-length": str(len(body))}
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def route(self, path: str, query: Mapping[str, str]) -> Reply:
        if path == "/sign":
            return self.server.sign(query.get("message", ""), self.headers.get("Authorization", ""))
        return (200, {"greeting": self.server.greeting}) if path == "/" else (404, {"error": "no such path"})

    def log_message(self, format: str, *args: object) -> None:
        """Requests hold the users' messages, and a machine's logs may be public."""


def tls_context(tls: TlsKey) -> ssl.SSLContext:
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
        with tempfile.TemporaryDirectory() as folder, Service(os.environ, folder) as service:
            print(f"listening on https://{service.socket.getsockname()[0]}:{service.server_port}", flush=True)
            service.serve_forever()
    except DstackError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
