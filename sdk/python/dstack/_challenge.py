"""Evidence for a stranger's challenge."""

import hashlib
import re
import threading
from collections.abc import Callable

from ._error import DstackError
from ._exchange import Call, ask
from ._results import holds

ASK_FOR_CHALLENGE = "ask for /attestation?challenge=1234, with random digits in place of 1234"
MAX_BYTES = 64
#: Strangers may have only this many calls waiting, so that the application's own calls still pass.
MAX_IN_FLIGHT = 4
_places = threading.BoundedSemaphore(MAX_IN_FLIGHT)


def answer_challenge(challenge: object, path: str) -> Call[dict[str, str]]:
    given = read_challenge(challenge)
    give_back = take_place()
    try:
        return (yield from attest_challenge(given, path))
    finally:
        give_back()


def take_place() -> Callable[[], None]:
    """One of the few places for a stranger's call. Returns the function that gives it back."""
    if not _places.acquire(blocking=False):
        raise DstackError("RESOURCE_EXHAUSTED", f"{MAX_IN_FLIGHT} challenges are being answered: try again in a second")
    return _places.release


def attest_challenge(given: bytes, path: str) -> Call[dict[str, str]]:
    sent, other = (hashlib.sha512(tag + given).hexdigest() for tag in (b"dstack-challenge:", b"app-data:"))
    # A socket with fewer rights needs the challenge, and upstream's agent reads only its hash.
    answer = yield from ask(path, {"challenge": given.hex(), "report_data": sent}, is_strangers=True)
    # Verifiers accept either tag.
    evidence = answer.hex("attestation")
    if not (holds(evidence, sent) or holds(evidence, other)):
        answer.invalid("attestation", "evidence over the challenge")
    return {"attestation": evidence}


def read_challenge(challenge: object) -> bytes:
    if isinstance(challenge, str):
        match = re.fullmatch(r"(?:0[xX])?((?:[0-9a-fA-F]{2}){1,64})", challenge)
        if match:
            return bytes.fromhex(match[1])
    elif isinstance(challenge, (bytes, bytearray)) and 1 <= len(challenge) <= MAX_BYTES:
        return bytes(challenge)
    raise DstackError("INVALID_CHALLENGE", f"the challenge must be 1 to {MAX_BYTES} bytes, in hex: {ASK_FOR_CHALLENGE}")
