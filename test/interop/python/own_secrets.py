"""Every implicit conversion of Python, on every secret of sdk/python. own_sdk.py runs these checks."""

# ruff: noqa: UP031

import copy
import json
import logging
import pickle
import pprint
import re
import string
from dataclasses import asdict, make_dataclass
from functools import partial

from check import check, equal, raises, true
from dstack import DstackClient, DstackClientV1, DstackError, legacy_text

Settings = make_dataclass("Settings", ["secret"])

AS_TEXT = {
    "str": str,
    "format": format,
    "f-string": lambda secret: f"{secret}",
    "str.format": "{}".format,
    "%s": lambda secret: "%s" % secret,
    "%.32s": lambda secret: "%.32s" % secret,
    "Template": lambda secret: string.Template("$secret").substitute(secret=secret),
    "json with default=str": lambda secret: json.loads(json.dumps(secret, default=str)),
    "logging %s": lambda secret: logging.makeLogRecord({"msg": "%s", "args": (secret,)}).getMessage(),
}
FOR_LOGS = {
    "repr": repr,
    "ascii": ascii,
    "%r": lambda secret: "%r" % secret,
    "a list": lambda secret: str([secret]),
    "a dict": lambda secret: str({"a": secret}),
    "a dataclass": lambda secret: str(Settings(secret)),
    "pprint": pprint.pformat,
    "an exception": lambda secret: str(KeyError(secret)),
}
COPIES = {
    "copy": copy.copy,
    "deepcopy": copy.deepcopy,
    "asdict": lambda secret: asdict(Settings(secret))["secret"],
    "pickle": lambda secret: pickle.loads(pickle.dumps(secret)),
    "pickle 0": lambda secret: pickle.loads(pickle.dumps(secret, 0)),
}


def secrets(socket: str) -> None:
    client, v1 = DstackClient(socket), DstackClientV1(socket)
    kinds = {
        "get_key": (client.get_key, "key"),
        "v1 get_key": (lambda name: v1.get_key(name, "ed25519"), "key"),
        "get_tls_key": (client.get_tls_key, "key"),
        "issue_cert": (v1.issue_cert, "key"),
        "get_token": (client.get_token, "token"),
    }
    for kind, (get, field) in kinds.items():
        with check(f"dstack-node {kind}: no conversion gives a constant or the secret"):
            _conversions(get("one"), get("other"), field)
    with check("dstack-node get_key: bytes, slices, equality and hash are those of the bytes"):
        key, plain = client.get_key("one"), bytes.fromhex(client.get_key("one").hex())
        equal((bytes(key), key[:16], b"%s" % key, hash(key), bool(key), key), (plain, plain[:16], plain, hash(plain), True, plain))
        raises(TypeError, lambda: f"{key:.1}")
        equal(str(raises(ValueError, lambda: int(key))), "a key is no numeral: use int.from_bytes(key, 'big')")
    with check("dstack-node as_uint8array: never the bytes that all keys share"):
        one, other = client.get_tls_key(), client.get_tls_key()
        for length in (16, 32, 47):
            equal(len(one.as_uint8array(length)), length)
            true(one.as_uint8array(length)[:8] != other.as_uint8array(length)[:8], f"{length} bytes are a constant")
        equal(one.as_uint8array(48), one.as_uint8array()[:48])
    _wrong_types(client, v1)


def _conversions(one: object, other: object, field: str) -> None:
    secret = max(re.split(r"[\n.]", getattr(one, field)), key=len)
    for name, convert in AS_TEXT.items():
        true("does not turn into text" in str(raises(TypeError, partial(convert, one))), f"{name} gives another error")
    for name, convert in FOR_LOGS.items():
        true(convert(one) != convert(other), f"{name} is a constant")
        true(not any(part in convert(one) for part in (secret, legacy_text(one), "\\x")), f"{name} gives a secret away")
    true(repr(one)[:8] != repr(other)[:8], "repr begins with a constant")
    for name, duplicate in COPIES.items():
        same = duplicate(one)
        equal((name, getattr(same, field), repr(same), vars(same)), (name, getattr(one, field), repr(one), vars(one)))


def _wrong_types(client: DstackClient, v1: DstackClientV1) -> None:
    flags = ("false", "true", "", 0, 1, [False])
    numbers = ("0", True, False, -1, 0.5, float("nan"), float("inf"), [0])
    certificate = {
        "subject": (1, True, ["a"]),
        "alt_names": ("a.example", {"a.example": 1}, [["a.example"]], True),
        **dict.fromkeys(("usage_ra_tls", "usage_server_auth", "usage_client_auth", "with_app_info"), flags),
        **dict.fromkeys(("not_before", "not_after"), numbers),
    }
    epochs = dict.fromkeys(("root_epoch", "app_epoch"), numbers)
    with check("dstack-node: an option of another type is refused"):
        for call, options in (
            (client.get_tls_key, certificate),
            (v1.issue_cert, certificate),
            (lambda **given: client.get_key("db", **given), epochs),
            (lambda **given: v1.get_key("db", "ed25519", **given), epochs),
            (lambda **given: v1.attest(b"a", **given), {"include_boottime_gpu_evidence": flags}),
        ):
            for name, values in options.items():
                for value in values:
                    try:
                        call(**{name: value})
                    except (TypeError, DstackError) as error:
                        equal(getattr(error, "code", "INVALID_ARGUMENT"), "INVALID_ARGUMENT")
                    else:
                        raise AssertionError(f"{name}={value!r} was taken")
