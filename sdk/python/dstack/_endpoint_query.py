"""What a stranger asks of ``GET /attestation``."""

import re
from typing import NamedTuple
from urllib.parse import parse_qs

from ._challenge import ASK_FOR_CHALLENGE, read_challenge
from ._error import DstackError

#: The evidence would hold none of these, and the caller might believe that it does.
DEMANDS = ("nonce", "reportdata", "userdata")
GPU_CHALLENGE_BYTES = 32


class Question(NamedTuple):
    challenge: bytes | None
    gpus: bool


def read_query(text: str) -> Question:
    """Other parameters pass, since links gain them. An error repeats nothing of the query."""
    query = parse_qs(text, keep_blank_values=True)
    for name in query:
        word = re.sub("[_-]", "", name.partition("[")[0]).lower()
        if word in DEMANDS:
            raise _mistake(f"this URL takes no nonce, report_data or user_data: {ASK_FOR_CHALLENGE}")
        if word in Question._fields and name != word:
            raise _mistake(f"the parameter must be spelt {word}")
    # A parameter that is given twice is malformed.
    gpus = ",".join(query.get("gpus", ["false"]))
    if gpus not in ("true", "false"):
        raise _mistake("gpus must be true or false")
    challenge = read_challenge(",".join(query["challenge"])) if "challenge" in query else None
    if gpus == "true" and len(challenge or b"") != GPU_CHALLENGE_BYTES:
        raise _mistake(f"gpus=true needs a challenge of {GPU_CHALLENGE_BYTES} bytes")
    return Question(challenge, gpus == "true")


def _mistake(problem: str) -> DstackError:
    return DstackError("INVALID_CHALLENGE", problem)
