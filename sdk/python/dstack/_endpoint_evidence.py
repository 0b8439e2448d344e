"""The evidence for each kind of question at ``GET /attestation``, as JSON.

Threads call the agent, so that one endpoint serves any number of event loops and of other threads.
"""

import json
import math
import os
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future

from ._challenge import attest_challenge, take_place
from ._connection import AgentConnection
from ._endpoint_query import Question
from ._error import DstackError
from ._exchange import ask
from ._results import holds, read_gpu_evidence
from ._site_batches import SiteBatches, fail, succeed
from ._site_keys import SiteKeys, Warn
from ._site_statement import SiteStatement, is_site_challenge

#: JSON in two parts. The first is large, and many responses share it.
type Body = tuple[bytes, bytes]

RECENT_SECONDS = 60
#: A socket that has refused the statement is not asked again for so long.
REFUSED_SECONDS = 600
#: With these codes an agent says that it has no GPUs, or attests none on this socket.
WITHOUT_GPUS = ("INVALID_ARGUMENT", "UNAUTHORIZED", "UNSUPPORTED_PLATFORM", "REFUSED")
NO_GPUS = ("NO_GPU_EVIDENCE", "this site gives no evidence of GPUs")
NO_KEYS = (
    "this socket of the guest agent lacks GetKey, so it cannot attest the keys of `certificates`. "
    "Mount the agent's full socket"
)


def body_of(value: object) -> Body:
    return b"", _json(value) + b"\n"


class EndpointEvidence:
    def __init__(self, agent: AgentConnection, path: str, certificates: Sequence[str], warn: Warn) -> None:
        """``path`` is that of the agent's method ``Attest``."""
        self._agent, self._path, self._warn = agent, path, warn
        self._keys = SiteKeys(certificates)
        self._names_keys = bool(certificates)
        self._batches: SiteBatches[Body] = SiteBatches(self._answer_batch)
        self._refused_at = -math.inf
        self._lock = threading.Lock()
        self._recent: tuple[float, Future[Body]] | None = None

    def answer(self, question: Question, address: str) -> Future[Body]:
        """Does not block. To cancel the result is to leave."""
        challenge, gpus = question
        if challenge is None:
            return self._answer_with_recent()
        caller: Future[Body] = Future()
        if gpus:
            _in_one_place(caller, lambda: self._attest_gpus(challenge))
        elif not is_site_challenge(challenge):
            self._answer_alone(caller, challenge)
        elif self._is_refused():
            self._answer_without_statement(caller, challenge)
        else:
            return self._batches.join(challenge, address)
        return caller

    def _answer_alone(self, caller: Future[Body], challenge: bytes) -> None:
        _in_one_place(caller, lambda: body_of(self._agent.run(attest_challenge(challenge, self._path))))

    def _answer_without_statement(self, caller: Future[Body], challenge: bytes) -> None:
        if self._names_keys:
            fail(caller, DstackError("KEYS_NOT_ATTESTED", NO_KEYS))
        else:
            self._answer_alone(caller, challenge)

    def _is_refused(self) -> bool:
        return time.monotonic() - self._refused_at < REFUSED_SECONDS

    def _answer_batch(self, callers: dict[Future[Body], bytes]) -> None:
        statement = SiteStatement(self._keys.read(self._warn), list(callers.values()))
        evidence = None if self._is_refused() else self._attest_statement(statement)
        for index, (caller, challenge) in enumerate(callers.items()):
            if evidence is None:
                self._answer_without_statement(caller, challenge)
            else:
                succeed(caller, (evidence, b'"site":%s}\n' % _json(statement.site_of(index))))

    def _attest_statement(self, statement: SiteStatement) -> bytes | None:
        """None on a socket without ``GetKey``, which attests no 64 bytes of its caller's choice."""
        # On SEV-SNP our agent must hash the statement itself, and upstream's agent reads only the hash.
        message = {"site_statement": statement.content.hex(), "report_data": statement.report_data}
        try:
            answer = self._agent.run(ask(self._path, message, is_strangers=True))
        except DstackError as error:
            if error.code != "INVALID_ARGUMENT":
                raise
            self._refused_at = time.monotonic()
            return None
        evidence = answer.hex("attestation")
        if not holds(evidence, statement.report_data):
            answer.invalid("attestation", "evidence over the statement")
        return _opening(evidence)

    def _answer_with_recent(self) -> Future[Body]:
        seen = self._recent
        wanted: tuple[float, Future[Body]] = seen if seen and _is_usable(*seen) else (time.monotonic(), Future())
        # Nothing may wait under this lock. Under gevent it may be older than the patch, and block the only thread.
        with self._lock:
            if self._recent is None or self._recent is seen:
                self._recent = wanted
            begun_at, shared = recent = self._recent
        if recent is wanted and wanted is not seen:
            _in_thread(shared, self._attest_secret)
        caller: Future[Body] = Future()

        def pass_on(_: object) -> None:
            error = shared.exception()
            if error is not None:
                return fail(caller, error)
            age = round(time.monotonic() - begun_at)
            return succeed(caller, (shared.result()[0], b'"fresh":false,"age_seconds":%d}\n' % age))

        shared.add_done_callback(pass_on)
        return caller

    def _attest_secret(self) -> Body:
        """Every socket attests a challenge. Nobody learns this one, so no verifier can take the evidence for fresh."""
        return _opening(self._agent.run(attest_challenge(os.urandom(32), self._path))["attestation"]), b""

    def _attest_gpus(self, challenge: bytes) -> Body:
        message = {"gpu_challenge": challenge.hex(), "include_boottime_gpu_evidence": True}
        try:
            answer = self._agent.run(ask("/v1/Attest", message, is_strangers=True))
        except DstackError as error:
            if error.code in WITHOUT_GPUS:
                raise DstackError(*NO_GPUS) from error
            raise
        bundles = {
            name: [vars(read_gpu_evidence(bundle)) for bundle in answer.answers(name)]
            for name in ("gpu_evidence", "boottime_gpu_evidence")
        }
        # An agent that does not know `gpu_challenge` has attested zeros.
        if not bundles["gpu_evidence"]:
            raise DstackError(*NO_GPUS)
        return body_of({"attestation": answer.filled("attestation"), **bundles})


def _is_usable(begun_at: float, evidence: Future[Body]) -> bool:
    return time.monotonic() - begun_at < RECENT_SECONDS and not (evidence.done() and evidence.exception())


def _in_one_place(caller: Future[Body], make: Callable[[], Body]) -> None:
    """The agent goes on after a caller has left, so the place stays taken until the call ends."""
    try:
        give_back = take_place()
    except DstackError as error:
        return fail(caller, error)
    return _in_thread(caller, make, give_back)


def _in_thread(caller: Future[Body], make: Callable[[], Body], end: Callable[[], None] = lambda: None) -> None:
    def work() -> None:
        try:
            body = make()
        except Exception as error:  # noqa: BLE001
            end()
            fail(caller, error)
        else:
            end()
            succeed(caller, body)

    try:
        threading.Thread(target=work, name="dstack-evidence", daemon=True).start()
    except RuntimeError as no_thread:
        end()
        fail(caller, no_thread)


def _opening(attestation: str) -> bytes:
    return b'{"attestation":"%s",' % attestation.encode()


def _json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()
