"""What kept-connections.test.ts cannot show of Python: forks, threads, event loops and cancelled calls."""

import asyncio
import json
import os
import queue
import socketserver
import tempfile
import threading
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from unittest import mock

from dstack import AsyncDstackClient, DstackClient, DstackError


def key_of(name):
    return name.ljust(32).encode()


def open_files():
    return len(os.listdir("/dev/fd"))


class Agent(socketserver.ThreadingUnixStreamServer):
    """Gives each name its own key. The answer for the name `slow` waits for `go_on`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, path):
        super().__init__(path, Handler)
        self.connection_of = {}
        self.waiting = queue.Queue()
        self.go_on = threading.Event()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def do_POST(self):
        name = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["path"]
        self.server.connection_of[name] = self
        if name == "slow":
            self.server.waiting.put(self)
            self.server.go_on.wait()
        body = json.dumps({"key": key_of(name).hex(), "signature_chain": []}).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


class WithFakeAgent(unittest.TestCase):
    def setUp(self):
        self.path = f"{self.enterContext(tempfile.TemporaryDirectory())}/agent.sock"
        self.agent = self.enterContext(Agent(self.path))
        threading.Thread(target=self.agent.serve_forever, args=(0.01,)).start()
        self.addCleanup(self.agent.shutdown)
        self.addCleanup(self.agent.go_on.set)
        self.client, self.async_client = DstackClient(self.path), AsyncDstackClient(self.path)

    def shared(self, one, other):
        return self.agent.connection_of[one] is self.agent.connection_of[other]

    def test_a_forked_child_neither_uses_nor_holds_the_connection_of_its_parent(self):
        self.client.get_key("before")
        files = open_files()
        # Python warns of the threads of the agent, which the child does not use.
        with warnings.catch_warnings(action="ignore"):
            child = os.fork()
        if child == 0:
            try:
                os._exit(0 if open_files() < files and self.client.get_key("child") == key_of("child") else 1)
            finally:
                os._exit(2)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(self.client.get_key("after"), key_of("after"))
        self.assertEqual([self.shared("before", "child"), self.shared("before", "after")], [False, True])

    def test_a_fork_that_runs_no_hook_shares_no_connection(self):
        self.client.get_key("parent")
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            self.client.get_key("child")
        self.assertFalse(self.shared("parent", "child"))

    def test_threads_and_their_event_loops_each_get_their_own_keys(self):
        def wrong_keys(thread):
            names = [f"{thread}-{index}" for index in range(20)]
            get = self.client.get_key if thread % 2 else lambda name: asyncio.run(self.async_client.get_key(name))
            return [name for name in names if get(name) != key_of(name)]

        with ThreadPoolExecutor(6) as threads:
            self.assertEqual(list(threads.map(wrong_keys, range(6))), [[]] * 6)
        self.assertLess(len(set(self.agent.connection_of.values())), 20)

    def test_a_cancelled_call_gives_its_answer_to_no_other(self):
        async def calls():
            await self.async_client.get_key("before")
            slow = asyncio.create_task(self.async_client.get_key("slow"))
            await asyncio.to_thread(self.agent.waiting.get)
            slow.cancel()
            await asyncio.wait([slow])
            asyncio.get_running_loop().call_later(0.05, self.agent.go_on.set)
            return await self.async_client.get_key("after")

        self.assertEqual(asyncio.run(calls()), key_of("after"))
        self.assertEqual([self.shared("before", "slow"), self.shared("slow", "after")], [True, False])

    def test_a_call_that_cannot_connect_gives_other_tasks_their_turn(self):
        async def call():
            turns = []
            asyncio.get_running_loop().call_soon(turns.append, "other")
            with self.assertRaises(DstackError):
                await AsyncDstackClient(f"{self.path}.missing").get_key("a")
            return list(turns)

        self.assertEqual(asyncio.run(call()), ["other"])

    def test_a_blocking_call_in_an_event_loop_waits_for_none_of_its_tasks(self):
        async def calls():
            slow = asyncio.gather(*(self.async_client.get_key("slow") for _ in range(20)))
            for _ in range(16):
                await asyncio.to_thread(self.agent.waiting.get)
            key = self.client.get_key("blocking")
            self.agent.go_on.set()
            await slow
            return key

        self.assertEqual(asyncio.run(calls()), key_of("blocking"))

    def test_cancelled_calls_give_their_places_back(self):
        async def calls():
            slow = [asyncio.create_task(self.async_client.get_key("slow")) for _ in range(50)]
            for _ in range(16):
                await asyncio.to_thread(self.agent.waiting.get)
            for task in slow:
                task.cancel()
            await asyncio.wait(slow)
            again = asyncio.gather(*(self.async_client.get_key("slow") for _ in range(16)))
            for _ in range(16):
                await asyncio.to_thread(self.agent.waiting.get, timeout=20)
            self.agent.go_on.set()
            return await again

        self.assertEqual(asyncio.run(calls()), [key_of("slow")] * 16)

    def test_keeps_16_connections_of_a_burst(self):
        async def burst(prefix):
            names = [f"{prefix}-{index}" for index in range(40)]
            self.assertEqual(await asyncio.gather(*map(self.async_client.get_key, names)), [*map(key_of, names)])
            return {self.agent.connection_of[name] for name in names}

        self.assertEqual(len(asyncio.run(burst("first")) & asyncio.run(burst("second"))), 16)


class WithAgent(unittest.TestCase):
    def test_a_request_that_is_too_large_gets_its_refusal_and_spoils_no_later_call(self):
        key, data = DstackClient().get_key("a"), bytes(6 * 1024 * 1024)
        with self.assertRaisesRegex(DstackError, "payload too large"):
            asyncio.run(AsyncDstackClient().sign("ed25519", data))
        self.assertEqual(asyncio.run(AsyncDstackClient().get_key("a")), key)
