"""Asks a Verifier service for a verdict on an application. The exit status is 0 only if it is accepted.

usage: verify.py <https URL of the application> <expect.json> [<finding to accept> ...]
"""

import http.client
import json
import os
import secrets
import ssl
import sys
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

VERIFIER = os.environ.get("DSTACK_VERIFIER_URL", "http://127.0.0.1:8080")
MAX_BYTES = 2 * 1024 * 1024


class BadStatus(OSError):
    def __init__(self, server: str, status: int, body: str) -> None:
        super().__init__(f"{server} responds with status {status}: {body[:300]!r}")
        self.status = status


def body_of(response: http.client.HTTPResponse, server: str) -> str:
    body = response.read(MAX_BYTES).decode(errors="replace")
    if response.status != 200:
        raise BadStatus(server, response.status, body)
    return body


def get_evidence(application: str, query: str) -> tuple[str, bytes]:
    """Returns the evidence, and the server's certificate on the connection that gave it."""
    url = urlsplit(application)
    if url.scheme != "https":
        raise ValueError("the application's URL must begin with https://")
    # The verdict judges this certificate, in place of a CA. Use this context for nothing else.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with closing(http.client.HTTPSConnection(url.netloc, timeout=40, context=context)) as connection:
        connection.connect()
        certificate = connection.sock.getpeercert(binary_form=True) or b""
        connection.request("GET", f"{url.path.rstrip('/')}/attestation?{query}")
        return body_of(connection.getresponse(), application), certificate


def verify(application: str, expect_file: str, accept: list[str]) -> Any:
    """Returns the verdict, which may be a refusal. Raises an exception when there is no verdict."""
    # The service judges the file, and says what is wrong with it.
    gpus = "&gpus=true" if '"gpus"' in expect_file else ""
    if not gpus:
        try:
            # This mark asks for the statement of a site, which names its TLS keys.
            verdict = verify_once(application, b"dstack/1+site/1:", "", expect_file, accept)
            if verdict.get("code") != "REPORT_DATA_MISMATCH":
                return verdict
        except BadStatus as error:
            if error.status not in (400, 422, 500):
                raise
    # GPUs and some applications need a challenge of 32 bytes.
    return verify_once(application, b"dstack/1", gpus, expect_file, accept)


def verify_once(application: str, mark: bytes, gpus: str, expect_file: str, accept: list[str]) -> Any:
    challenge = mark.hex() + secrets.token_hex(24)
    evidence, certificate = get_evidence(application, f"challenge={challenge}{gpus}")
    request = {
        "evidence_text": evidence,
        "challenge": challenge,
        "expect_file": expect_file,
        "server_certificate": certificate.hex(),
        "accept": accept,
    }
    # Unlike urllib, http.client ignores http_proxy. A proxy could forge the verdict.
    url = urlsplit(VERIFIER)
    connect = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
    with closing(connect(url.netloc, timeout=400)) as connection:
        path = f"{url.path.rstrip('/')}/prpc/Verify?json"
        connection.request("POST", path, json.dumps(request), {"Content-Type": "application/json"})
        verdict = json.loads(body_of(connection.getresponse(), VERIFIER))
    if not isinstance(verdict, dict) or "summary" not in verdict:
        raise ValueError(f"{VERIFIER} is no Verifier service")
    return verdict


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    try:
        verdict = verify(sys.argv[1], Path(sys.argv[2]).read_text(encoding="utf-8"), sys.argv[3:])
    except (OSError, ValueError, http.client.HTTPException) as error:
        sys.exit(f"no verdict: {error}")
    print(verdict["summary"])
    if verdict["accepted"] is not True:
        for step in verdict.get("next_steps", []):
            print(step, file=sys.stderr)
        sys.exit(1)
    if verdict.get("tls_key"):
        print("TLS key", verdict["tls_key"]["pin"])


if __name__ == "__main__":
    main()
