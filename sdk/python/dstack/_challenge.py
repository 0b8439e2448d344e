"""Evidence for a stranger's challenge."""

import hashlib
import os
import re
import threading
from typing import Callable

from ._error import DstackError
from ._exchange import Call, ask
from ._results import holds

ASK_FOR_CHALLENGE = "ask for /attestation?challenge=1234, with random digits in place of 1234"
MAX_BYTES = 64
#: An agent before 0.5 has one queue for each process. Strangers get a small part of it, so its own calls still pass.
MAX_IN_FLIGHT = 4
_places = threading.BoundedSemaphore(MAX_IN_FLIGHT)

#: A verifier that knows the tag of challenges begins its challenge with this.
MARK = b"dstack/1"
#: Where Tappd's clients look for its socket.
TAPPD_SOCKETS = [f"{folder}/tappd.sock" for folder in ("/var/run", "/run", "/var/run/dstack", "/run/dstack")]


def answer_challenge(challenge: object, path: str) -> "Call[dict[str, str]]":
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


def attest_challenge(given: bytes, path: str) -> "Call[dict[str, str]]":
    def attest(tag: bytes) -> "Call[dict[str, str]]":
        # A socket with fewer rights needs the challenge, and older agents read only its hash.
        sent, own = (hashlib.sha512(each + given).hexdigest() for each in (tag, b"dstack-challenge:"))
        answer = yield from ask(path, {"challenge": given.hex(), "report_data": sent})
        # The agent may choose the tag of challenges by itself.
        evidence = answer.hex("attestation")
        if not (holds(evidence, sent) or holds(evidence, own)):
            answer.invalid("attestation", "evidence over the challenge")
        return {"attestation": evidence}

    if given.startswith(MARK) or any(os.path.exists(socket) for socket in TAPPD_SOCKETS):
        try:
            return (yield from attest(b"dstack-challenge:"))
        except DstackError as error:
            # An agent of 0.4 refuses every other hash than the next.
            if error.code != "INVALID_ARGUMENT":
                raise
    # Verifiers before 0.5 know only this tag. Tappd.TdxQuote has it too, so a stranger could forge its statements.
    return (yield from attest(b"app-data:"))


def read_challenge(challenge: object) -> bytes:
    if isinstance(challenge, str):
        match = re.fullmatch(r"(?:0[xX])?((?:[0-9a-fA-F]{2}){1,64})", challenge)
        if match:
            return bytes.fromhex(match[1])
    elif isinstance(challenge, (bytes, bytearray)) and 1 <= len(challenge) <= MAX_BYTES:
        return bytes(challenge)
    raise DstackError("INVALID_CHALLENGE", f"the challenge must be 1 to {MAX_BYTES} bytes, in hex: {ASK_FOR_CHALLENGE}")
