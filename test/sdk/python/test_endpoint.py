"""What endpoint.test.ts cannot see from outside. python-clients.test.ts starts the agent."""

import asyncio
import json
import os
import tempfile
import threading
import time
import unittest
from pathlib import Path
from unittest import mock
from warnings import catch_warnings

from dstack import AsyncDstackClient, DstackClient, DstackError
from dstack._site_keys import SiteKeys
from dstack._site_places import Places
from dstack._site_statement import MARK, SiteStatement

VECTORS = json.loads((Path(__file__).parents[2] / "vectors/site-statement.json").read_text())


def later(clock, seconds):
    real = getattr(time, clock)
    return mock.patch(f"time.{clock}", lambda: real() + seconds)


class Endpoint(unittest.TestCase):
    def test_makes_the_statements_of_the_vectors(self):
        for vector in VECTORS:
            keys, challenges = ([bytes.fromhex(each) for each in vector[name]] for name in ("keys", "challenges"))
            statement = SiteStatement(keys, challenges)
            self.assertEqual(statement.report_data, vector["reportData"])
            for index, path in enumerate(vector["paths"]):
                site = {"keys": vector["keys"], "size": len(challenges), "index": index, "path": path}
                self.assertEqual(statement.site_of(index), site)

    def test_makes_new_recent_evidence_after_a_minute(self):
        endpoint = DstackClient().attestation_endpoint()
        first = json.loads(endpoint.respond("").body)
        with later("monotonic", 30):
            again = json.loads(endpoint.respond("").body)
        self.assertEqual((again["attestation"], again["age_seconds"] >= 30), (first["attestation"], True))
        with later("monotonic", 60):
            self.assertNotEqual(json.loads(endpoint.respond("").body)["attestation"], first["attestation"])

    def test_takes_a_second_request_while_it_starts_a_thread(self):
        # gevent switches to another request then, on the same real thread.
        for query in ("", f"challenge={(MARK + os.urandom(24)).hex()}"):
            endpoint, start, others = DstackClient().attestation_endpoint(), threading.Thread.start, []

            def switch(thread, endpoint=endpoint, query=query, start=start, others=others):
                if not others:
                    others.append(threading.Thread(target=endpoint._begin, args=("GET", query, ""), daemon=True))
                    start(others[0])
                    others[0].join(10)
                    others.append(others[0].is_alive())
                start(thread)

            with mock.patch.object(threading.Thread, "start", switch):
                self.assertEqual(endpoint.respond(query).status, 200)
            self.assertFalse(others[1], "the second request was blocked")

    def test_recovers_after_no_thread_could_be_started(self):
        endpoint = DstackClient().attestation_endpoint()
        for query in ("", f"challenge={(MARK + os.urandom(24)).hex()}"):
            with mock.patch.object(threading.Thread, "start", side_effect=RuntimeError), catch_warnings(action="ignore"):
                self.assertEqual(endpoint.respond(query).status, 503)
            self.assertEqual(endpoint.respond(query).status, 200)

    def test_takes_the_query_and_the_address_as_flask_gives_them(self):
        endpoint = DstackClient().attestation_endpoint()
        self.assertIn("site", json.loads(endpoint.respond(b"challenge=" + (MARK + os.urandom(32)).hex().encode(), None).body))
        self.assertEqual(endpoint.respond(b"challenge=\xff", None).status, 400)

    def test_lists_a_key_for_ten_minutes_after_its_file_has_changed(self):
        for ago, listed in ((0, 2), (601, 1)):
            with tempfile.TemporaryDirectory() as folder:
                file = Path(folder, "site.pem")
                file.write_text(DstackClient().get_tls_key().certificate_chain[0])
                keys = SiteKeys([folder])
                file.write_text(DstackClient().get_tls_key().certificate_chain[0])
                with later("monotonic", 86_400), later("time", ago):
                    self.assertEqual(len(keys.read(self.fail)), listed)
                with later("monotonic", 87_000):
                    self.assertEqual(len(keys.read(self.fail)), 1)

    def test_counts_a_network_of_ipv6_as_one_address_and_has_4096_places(self):
        places = Places()
        for host in range(2048):
            places.take(f"2001:db8::{host}")
        self.assertRaises(DstackError, places.take, "2001:db8:0:0:1:2:3:4")
        for host in range(2048):
            places.take(f"::ffff:10.0.{host >> 8}.{host & 255}")
        self.assertRaises(DstackError, places.take, "::1")

    def test_blocks_no_event_loop(self):
        endpoint = DstackClient().attestation_endpoint()

        async def ask():
            self.assertRaisesRegex(RuntimeError, "would block", endpoint.respond, "")
            return await asyncio.to_thread(endpoint.respond, "")

        self.assertEqual(asyncio.run(ask()).status, 200)

    def test_serves_one_event_loop_after_another(self):
        endpoint = AsyncDstackClient().attestation_endpoint()

        async def ask():
            send, query = mock.AsyncMock(), f"challenge={(MARK + os.urandom(24)).hex()}".encode()
            await endpoint({"type": "http", "method": "GET", "query_string": query}, asyncio.Queue().get, send)
            return json.loads(send.call_args[0][0]["body"])["site"]["size"]

        self.assertEqual([asyncio.run(ask()), asyncio.run(ask())], [1, 1])

    def test_refuses_what_is_no_path_and_repeats_no_value(self):
        for certificates in ("", [None], b"a", 1, ["-----BEGIN PRIVATE KEY-----"]):
            with self.assertRaisesRegex(TypeError, "^[^-]*$"):
                DstackClient().attestation_endpoint(certificates=certificates)
