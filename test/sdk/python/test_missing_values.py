"""Every argument that selects a secret, in every way in which it can be absent. python-clients.test.ts starts the agent."""

import asyncio
import os
import subprocess
import sys
import unittest
import warnings
from unittest import mock

from dstack import (
    AsyncDstackClient,
    AsyncDstackClientV1,
    DstackClient,
    DstackClientV1,
    DstackError,
    MissingValueWarning,
)

# What the warning names, the call, and a quiet call that gives the same key.
WARNED = [
    ("no path", lambda v0, _: v0.get_key(), lambda v0, _: v0.get_key("")),
    ("no path", lambda v0, _: v0.get_key(None), lambda v0, _: v0.get_key(name="")),
    ("no path", lambda v0, _: v0.get_key(path=None, name=""), lambda v0, _: v0.get_key(path="")),
    ("no path", lambda v0, _: v0.get_key(purpose="wallet", root_epoch=0), lambda v0, _: v0.get_key("")),
    ("no domain", lambda _, v1: v1.get_key(None, "ed25519"), lambda _, v1: v1.get_key("", "ed25519")),
    ("root_epoch", lambda _, v1: v1.get_key("a", "ed25519", root_epoch=None), lambda _, v1: v1.get_key("a", "ed25519")),
    ("app_epoch", lambda _, v1: v1.get_key("a", "ed25519", app_epoch=None), lambda _, v1: v1.get_key("a", "ed25519")),
    ('"None"', lambda v0, _: v0.get_key(f"alice/{None}"), None),
    ('"None"', lambda v0, _: v0.get_key(name=str(None)), None),
    ('"None"', lambda _, v1: v1.get_key(f"{None}-alice", "ed25519"), None),
]
QUIET = [
    lambda v0, _: v0.get_key(None, name="a"),
    lambda v0, _: v0.get_key("a", None, None),
    lambda v0, _: v0.get_key("Nonesuch/null"),
    lambda _, v1: v1.get_key("a", "ed25519", app_epoch=0),
    lambda v0, _: v0.get_tls_key(None),
]
REFUSED = [
    lambda v0, _: v0.get_key(name=None),
    lambda v0, _: v0.get_key("a", root_epoch=None),
    lambda v0, _: v0.get_key(False),
    lambda v0, _: v0.get_key([]),
    lambda v0, _: v0.sign(None, "a"),
    lambda _, v1: v1.get_key("a", None),
    lambda _, v1: v1.get_key("a", ""),
    lambda _, v1: v1.get_key("a", "ed25519", root_epoch=""),
]


class Blocking(unittest.TestCase):
    def make(self, call):
        return call(DstackClient(), DstackClientV1())

    def make_strictly(self, call):
        with warnings.catch_warnings():
            warnings.simplefilter("error", MissingValueWarning)
            return self.make(call)

    def test_keeps_the_key_and_warns_at_the_callers_line(self):
        for named, call, meant in WARNED:
            with self.subTest(line=call.__code__.co_firstlineno), self.assertWarnsRegex(MissingValueWarning, named) as said:
                key = self.make(call)
            self.assertEqual((said.filename, said.lineno), (__file__, call.__code__.co_firstlineno))
            self.assertEqual(said.warning.code, "DSTACK_MISSING_VALUE")
            self.assertNotIn("alice", str(said.warning))
            if meant is not None:
                self.assertEqual(key, self.make_strictly(meant))

    def test_fails_each_time_once_the_warning_is_an_error(self):
        for _, call, _ in WARNED * 2:
            self.assertRaises(MissingValueWarning, self.make_strictly, call)
            with mock.patch.dict(os.environ, DSTACK_MISSING_VALUE="error"):
                self.assertRaises(MissingValueWarning, self.make, call)

    def test_is_quiet_where_nothing_that_selects_a_secret_is_missing(self):
        for call in QUIET:
            self.assertTrue(self.make_strictly(call).key)

    def test_refuses_every_other_missing_value(self):
        for call in REFUSED:
            with self.subTest(line=call.__code__.co_firstlineno):
                self.assertRaises((TypeError, DstackError), self.make, call)


class Asynchronous(Blocking):
    def make(self, call):
        return asyncio.run(call(AsyncDstackClient(), AsyncDstackClientV1()))


class CommandLine(unittest.TestCase):
    def test_the_code_names_the_warning_in_a_filter(self):
        program = "from dstack import DstackClient\nfor _ in 'ab': print(len(DstackClient().get_key(None)))"
        for flags, expected in (([], (0, "32\n32\n", 1)), (["-W", "error:DSTACK_MISSING_VALUE"], (1, "", 1))):
            ran = subprocess.run([sys.executable, "-B", *flags, "-c", program], capture_output=True, text=True, check=False)
            self.assertEqual((ran.returncode, ran.stdout, ran.stderr.count("Warning: DSTACK_MISSING_VALUE")), expected)
