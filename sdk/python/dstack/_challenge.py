"""Evidence for a stranger's challenge."""

import hashlib
import re
import threading

from ._connection import AgentConnection
from ._error import DstackError

MAX_BYTES = 64
#: The agent has one queue for each process. Strangers get a small part of it, so the process's own calls still pass.
MAX_IN_FLIGHT = 4
_places = threading.BoundedSemaphore(MAX_IN_FLIGHT)


def answer_challenge(challenge: object, agent: AgentConnection, path: str) -> "dict[str, str]":
    given = _read(challenge)
    # Under this tag, no challenge gives the report data that vouch for a key.
    report_data = hashlib.sha512(b"app-data:" + given).hexdigest()
    if not _places.acquire(blocking=False):
        raise DstackError("RESOURCE_EXHAUSTED", f"{MAX_IN_FLIGHT} challenges are being answered: try again in a second")
    try:
        # A socket with fewer rights needs the challenge, and older agents read only its hash.
        answer = agent.call(path, {"challenge": given.hex(), "report_data": report_data})
        return {"attestation": answer.hex("attestation")}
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
