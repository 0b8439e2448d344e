"""What the table of malformed answers cannot show of the asynchronous clients. python-clients.test.ts starts the agent."""

import asyncio
import inspect
import json
import os
import socket
import tempfile
import unittest
from unittest import mock

from dstack import (
    AsyncDstackClient,
    AsyncDstackClientV1,
    DstackClient,
    DstackClientV1,
    DstackError,
)

BODY = json.dumps({"key": "11" * 32, "signature_chain": []}).encode()
WHOLE = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
STAYS, ENDS = False, True

# What a server sends, whether it then ends the connection, and the outcome.
ANSWERS = [
    (WHOLE, STAYS, "OK"),
    (WHOLE.replace(b"\r\n", b"\n"), STAYS, "OK"),
    (b"HTTP/1.1 100 Continue\r\n\r\n" + WHOLE, STAYS, "OK"),
    (b"HTTP/1.0 200 OK\r\n\r\n" + BODY, ENDS, "OK"),
    (CHUNKED + b"A;a=b\r\n%s\r\n%x\r\n%s\r\n0\r\n\r\n" % (BODY[:10], len(BODY) - 10, BODY[10:]), STAYS, "OK"),
    (WHOLE[:-9], ENDS, "INVALID_ANSWER"),
    (b"HTTP/1.1 101 Switching Protocols\r\n\r\n", STAYS, "REFUSED"),
    (b"HTTP/1.1 404 Not Found\r\n\r\n<html>", ENDS, "REFUSED"),
    (b"", ENDS, "UNREACHABLE"),
    (b"SSH-2.0-other\r\n", STAYS, "UNREACHABLE"),
    (b"HTTP/1.1 200 OK\r\n" + b"a: b\r\n" * 200, STAYS, "UNREACHABLE"),
    (b"HTTP/1.1 200 OK\r\na: " + b"b" * 70_000, STAYS, "UNREACHABLE"),
    (CHUNKED + b"ff\r\n" + BODY, ENDS, "UNREACHABLE"),
    (CHUNKED + BODY + b"\r\n", STAYS, "UNREACHABLE"),
]


def open_files():
    return len(os.listdir("/dev/fd"))


async def outcome(call):
    try:
        await call
    except DstackError as error:
        if "1111" in f"{error} {error.__cause__!r}":
            raise AssertionError("an error has the key") from error
        return error.code
    return "OK"


class WithFaultyAgent(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = f"{folder.name}/agent.sock"

    async def serve(self, *answers, tcp=False):
        """Gives each connection the next answer, or the last. `self.asked` gets the request and the task that serves it."""
        self.asked = asked = asyncio.Queue()
        waiting = list(answers)

        async def respond(reader, writer):
            try:
                asked.put_nowait((await reader.readuntil(b"}"), asyncio.current_task()))
                answer, ends = waiting.pop(0) if len(waiting) > 1 else waiting[0]
                writer.write(answer)
                if not ends:
                    await reader.read()
            except (ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
                pass
            finally:
                writer.close()

        server = await (asyncio.start_server(respond, "127.0.0.1", 0) if tcp else asyncio.start_unix_server(respond, self.path))
        self.addCleanup(server.close)
        return f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/base/" if tcp else self.path

    async def test_both_clients_send_the_same_bytes_and_read_http_alike(self):
        for answer, ends, expected in ANSWERS:
            with self.subTest(answer=answer[:70]):
                url = await self.serve((answer, ends), tcp=True)
                self.assertEqual(await outcome(AsyncDstackClient(url).get_key("é")), expected)
                requests = [self.asked.get_nowait()[0] for _ in range(self.asked.qsize())]
                blocking = asyncio.get_running_loop().run_in_executor(None, DstackClient(url).get_key, "é")
                self.assertEqual(await outcome(blocking), expected)
                self.assertEqual([self.asked.get_nowait()[0] for _ in range(self.asked.qsize())], requests)
                self.assertRegex(requests[0], b"^POST /base/GetKey ")

    async def test_repeats_a_call_that_broke_off_but_no_event(self):
        client = AsyncDstackClient(await self.serve((b"", ENDS), (WHOLE, ENDS), (b"", ENDS), (WHOLE, ENDS)))
        self.assertEqual([await outcome(client.get_key("a")), await outcome(client.emit_event("a", "b"))], ["OK", "UNREACHABLE"])
        self.assertEqual(self.asked.qsize(), 3)

    async def test_waits_for_no_silent_agent(self):
        for answer in (b"", WHOLE[:20], WHOLE[:-1], CHUNKED):
            client = AsyncDstackClient(await self.serve((answer, STAYS)), timeout=0.05)
            self.assertEqual(await outcome(client.get_key("a")), "TIMEOUT")

    async def test_bounds_an_answer(self):
        for answer in (WHOLE, b"HTTP/1.0 200 OK\r\n\r\n" + BODY, CHUNKED + b"1\r\na\r\n" * 99):
            client = AsyncDstackClient(await self.serve((answer, STAYS)))
            with mock.patch("dstack._connection.MAX_ANSWER", 50), self.assertRaisesRegex(DstackError, "more than 50"):
                await client.get_key("a")

    async def test_says_what_to_do_without_a_socket(self):
        with self.assertRaisesRegex(DstackError, "mount it into the container"):
            await AsyncDstackClient(self.path).get_key("a")
        self.assertFalse(await AsyncDstackClient(self.path).is_reachable())

    async def test_a_cancelled_challenge_keeps_its_place_until_its_connection_ends(self):
        client = AsyncDstackClient(await self.serve((b"", STAYS)))
        calls = [asyncio.create_task(client.answer_challenge("ab")) for _ in range(4)]
        serving = [(await self.asked.get())[1] for _ in calls]
        for call in calls:
            call.cancel()
        await asyncio.wait(calls)
        self.assertTrue(all(call.cancelled() for call in calls))
        self.assertEqual(await outcome(client.answer_challenge("ab")), "RESOURCE_EXHAUSTED")
        # As `asyncio.run` does at its end.
        going_on = [task for task in asyncio.all_tasks() if task.get_coro().__qualname__.endswith("Connection.run")]
        for task in going_on:
            task.cancel()
        await asyncio.wait([*going_on, *serving])
        self.assertEqual(await outcome(AsyncDstackClient(self.path + "-none").answer_challenge("ab")), "UNREACHABLE")

    async def test_asyncio_can_describe_the_task_of_a_call(self):
        task = asyncio.create_task(AsyncDstackClient(self.path).info())
        self.assertIn("info", repr(task))
        self.assertEqual(await outcome(task), "UNREACHABLE")

    async def test_an_impossible_port_is_unreachable(self):
        self.assertFalse(await AsyncDstackClient("http://127.0.0.1:99999").is_reachable())

    async def test_a_call_that_is_cancelled_at_any_step_leaves_no_socket(self):
        with socket.socket(socket.AF_UNIX) as busy:
            busy.bind(self.path)
            # The later calls find the queue full.
            busy.listen(8)
            before = open_files()
            for steps in [*range(12)] * 2:
                call = asyncio.create_task(AsyncDstackClient(self.path).get_key("a"))
                for _ in range(steps):
                    await asyncio.sleep(0)
                call.cancel()
                with self.assertRaises(asyncio.CancelledError):
                    await call
            for _ in range(12):
                await asyncio.sleep(0)
            self.assertEqual(open_files(), before)

    async def test_a_burst_waits_while_the_queue_of_the_socket_is_full(self):
        client = AsyncDstackClient(await self.serve((WHOLE, ENDS)))
        self.assertEqual(len(set(await asyncio.gather(*(client.get_key("a") for _ in range(150))))), 1)


class WithAgent(unittest.IsolatedAsyncioTestCase):
    async def test_gives_the_keys_of_the_blocking_clients_also_after_a_with_block(self):
        async with AsyncDstackClient() as client, AsyncDstackClientV1() as v1:
            keys = await asyncio.gather(client.get_key("a"), asyncio.wait_for(v1.get_key("a", "ed25519"), 30))
        with DstackClient() as blocking, DstackClientV1() as blocking_v1:
            self.assertEqual(keys, [blocking.get_key("a"), blocking_v1.get_key("a", "ed25519")])
        self.assertTrue(await client.is_reachable())

    async def test_a_call_without_await_passes_for_nothing(self):
        client = AsyncDstackClient()
        for call in (client.get_key("a"), client.get_token("a"), client.verify("ed25519", "a", b"", b"")):
            for convert in (str, "{}".format, bool, lambda value: json.dumps(value, default=str)):
                self.assertRaisesRegex(TypeError, "await it", convert, call)
            self.assertRaises(TypeError, bytes, call)
            self.assertRaisesRegex(AttributeError, "await it", getattr, call, "key")
            call.close()

    async def test_mocks_of_the_methods_can_be_awaited(self):
        with mock.patch.object(AsyncDstackClient, "get_key", return_value=b"a"):
            self.assertEqual(await AsyncDstackClient().get_key("a"), b"a")
        client = mock.create_autospec(AsyncDstackClient, instance=True)
        client.get_key.return_value = b"b"
        self.assertEqual(await client.get_key("a"), b"b")

    def test_has_the_methods_and_parameters_of_the_blocking_clients(self):
        def methods(kind):
            names = [name for name in vars(kind) if name == "__init__" or not name.startswith("_")]
            return {name: inspect.signature(getattr(kind, name)).parameters for name in names}

        self.assertEqual(methods(AsyncDstackClient), methods(DstackClient))
        self.assertEqual(methods(AsyncDstackClientV1), methods(DstackClientV1))
