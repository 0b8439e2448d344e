"""Every argument that selects a secret, in every way in which it can be absent. python-clients.test.ts starts the agent."""

import asyncio
import unittest

from dstack import (
    AsyncDstackClient,
    AsyncDstackClientV1,
    DstackClient,
    DstackClientV1,
    DstackError,
)

# Each row has the error, a part of its text, and the call.
REFUSED = [
    (TypeError, "no path", lambda v0, _: v0.get_key()),
    (TypeError, "no path", lambda v0, _: v0.get_key(None)),
    (TypeError, "no path", lambda v0, _: v0.get_key(name=None)),
    (TypeError, "no path", lambda v0, _: v0.get_key(False)),
    (TypeError, "no path", lambda v0, _: v0.get_key([])),
    (TypeError, "no path", lambda v0, _: v0.get_key(purpose="wallet", root_epoch=0)),
    (TypeError, "differ", lambda v0, _: v0.get_key("", name="alice")),
    (TypeError, "no domain", lambda _, v1: v1.get_key(None, "ed25519")),
    (TypeError, "root_epoch", lambda v0, _: v0.get_key("a", root_epoch=None)),
    (TypeError, "root_epoch", lambda _, v1: v1.get_key("a", "ed25519", root_epoch=None)),
    (TypeError, "app_epoch", lambda _, v1: v1.get_key("a", "ed25519", app_epoch="")),
    (ValueError, '"None"', lambda v0, _: v0.get_key(f"alice/{None}")),
    (ValueError, '"None"', lambda v0, _: v0.get_key(name=str(None))),
    (ValueError, '"None"', lambda v0, _: v0.get_key("alice%2FNone")),
    (ValueError, '"null"', lambda v0, _: v0.get_key("alice:null")),
    (ValueError, '"nan"', lambda v0, _: v0.get_key(f"alice/{float('nan')}")),
    (ValueError, "address of an object", lambda v0, _: v0.get_key(f"alice/{id}")),
    (ValueError, '"None"', lambda _, v1: v1.get_key(f"{None}/alice", "ed25519")),
    (ValueError, "address of an object", lambda v0, _: v0.get_key(f"alice/{object()}")),
    (DstackError, "", lambda v0, _: v0.sign(None, "a")),
    (DstackError, "", lambda _, v1: v1.get_key("a", None)),
    (DstackError, "", lambda _, v1: v1.get_key("a", "")),
]
SERVED = [
    lambda v0, _: v0.get_key(""),
    lambda v0, _: v0.get_key(name=""),
    lambda v0, _: v0.get_key(None, name="a"),
    lambda v0, _: v0.get_key("a", None, None),
    lambda v0, _: v0.get_key("Nonesuch/annulled/nancy"),
    lambda _, v1: v1.get_key("", "ed25519", app_epoch=0),
    lambda v0, _: v0.get_tls_key(None),
]


class Blocking(unittest.TestCase):
    def make(self, call):
        return call(DstackClient(), DstackClientV1())

    def test_refuses_a_missing_value_and_shows_no_other_part_of_the_name(self):
        for error, named, call in REFUSED:
            with self.subTest(line=call.__code__.co_firstlineno):
                self.assertRaisesRegex(error, f"^(?!.*alice).*{named}", self.make, call)

    def test_gives_the_key_where_nothing_that_selects_it_is_missing(self):
        for call in SERVED:
            self.assertTrue(self.make(call).key)


class Asynchronous(Blocking):
    def make(self, call):
        return asyncio.run(call(AsyncDstackClient(), AsyncDstackClientV1()))
