"""Evidence for a stranger's challenge."""

import hashlib
import re
import threading
from collections.abc import Callable

from ._error import DstackError
from ._messages import AttestResponse

MAX_BYTES = 64
#: The agent has one queue for each process. Strangers get a small part of it, so the process's own calls still pass.
MAX_IN_FLIGHT = 4
_places = threading.BoundedSemaphore(MAX_IN_FLIGHT)


def answer_challenge(challenge: object, attest: "Callable[[bytes], AttestResponse]") -> "dict[str, str]":
    # Under this tag, no challenge gives the report data that vouch for a key.
    report_data = hashlib.sha512(b"app-data:" + _read(challenge)).digest()
    if not _places.acquire(blocking=False):
        raise DstackError("RESOURCE_EXHAUSTED", f"{MAX_IN_FLIGHT} challenges are being answered: try again in a second")
    try:
        return {"attestation": attest(report_data).attestation}
    finally:
        _places.release()


def _read(challenge: object) -> bytes:
    if isinstance(challenge, str):
        match = re.fullmatch(r"(?:0[xX])?((?:[0-9a-fA-F]{2}){1,64})", challenge)
        if match:
            return bytes.fromhex(match[1])
    elif isinstance(challenge, (bytes, bytearray)) and 1 <= len(challenge) <= MAX_BYTES:
        return bytes(challenge)
    raise DstackError("INVALID_CHALLENGE", f"the challenge must be 1 to {MAX_BYTES} bytes, in hex")
