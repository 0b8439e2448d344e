"""Run with: dstack dev --compose docker-compose.yaml -- python3 -m unittest"""

import hashlib
import hmac
import json
import os
import socket
import ssl
import subprocess
import sys
import unittest
from http.client import HTTPSConnection
from pathlib import Path

from dstack import DstackClient

HERE = Path(__file__).parent
TOKEN = "a token for tests"


class AppTest(unittest.TestCase):
    def setUp(self) -> None:
        if "DSTACK_SIMULATOR_ENDPOINT" not in os.environ:
            self.fail(__doc__)
        settings = {**os.environ, "API_TOKEN": TOKEN, "HOST": "127.0.0.1", "PORT": "0"}
        self.app = subprocess.Popen([sys.executable, HERE / "app.py"], env=settings, stdout=subprocess.PIPE, text=True)
        self.addCleanup(self.app.communicate)
        self.addCleanup(self.app.terminate)
        assert self.app.stdout is not None
        self.port = int(self.app.stdout.readline().rpartition(":")[2])

    def get(self, path: str, token: str = "") -> tuple[int, dict[str, str]]:
        """Trusts the root of the KMS alone, which ends the chain of every certificate that the agent gives."""
        context = ssl.create_default_context(cadata=DstackClient().get_tls_key().certificate_chain[-1])
        connection = HTTPSConnection("localhost", self.port, context=context, timeout=30)
        self.addCleanup(connection.close)
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        # Pages of other sites may read evidence and its errors, and nothing else.
        allowed = "*" if path.startswith("/attestation") else None
        self.assertEqual(response.getheader("Access-Control-Allow-Origin"), allowed)
        return response.status, json.load(response)

    def test_signs_with_the_key_of_the_application(self) -> None:
        mac = hmac.new(DstackClient().get_key("my-api-key"), b"hello", hashlib.sha256).hexdigest()
        self.assertEqual(self.get("/sign?message=hello", TOKEN), (200, {"mac": mac}))

    def test_refuses_another_token(self) -> None:
        self.assertEqual(self.get("/sign?message=hello", "a guess")[0], 403)

    def test_is_accepted_by_a_verifier(self) -> None:
        folder = os.environ.get("DSTACK_DEV_DIR", os.path.expanduser("~/.dstack-dev"))
        expect = os.path.join(folder, "clients", "expect.json")
        command = ["dstack", "verify", f"https://127.0.0.1:{self.port}", "--expect", expect, "--dev"]
        verdict = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(verdict.returncode, 0, verdict.stdout + verdict.stderr)

    def test_gives_recent_evidence_without_a_challenge(self) -> None:
        status, answer = self.get("/attestation")
        self.assertEqual((status, answer["fresh"]), (200, False))

    def test_refuses_a_malformed_challenge(self) -> None:
        for query in ("?challenge=", "?challenge=xyz", f"?challenge={'00' * 65}"):
            self.assertEqual(self.get(f"/attestation{query}")[0], 400)

    def test_drops_no_demand(self) -> None:
        for name in ("nonce", "report_data", "userData", "challenge"):
            for query in (f"{name}=ab&challenge=cd", f"challenge=cd&{name}=ab"):
                self.assertEqual(self.get(f"/attestation?{query}")[0], 400)

    def test_serves_and_stops_while_a_client_is_silent(self) -> None:
        with socket.create_connection(("127.0.0.1", self.port)):
            self.assertEqual(self.get("/")[0], 200)
            self.app.terminate()
            self.assertEqual(self.app.wait(), 0)
