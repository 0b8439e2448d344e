from collections.abc import Coroutine
from typing import Any

from . import _calls as calls
from . import _calls_v1 as calls_v1
from ._async_base_client import AsyncClient
from ._attestation_endpoint import AttestationEndpoint, Certificates
from ._challenge import answer_challenge
from ._keys import DerivedKeyV1, TlsKey
from ._messages import AttestResponseV1, GpuEvidence, InfoResponseV1, VersionResponse
from ._missing_value import CURRENT
from ._pending import Pending, coroutine_methods


@coroutine_methods
class AsyncDstackClientV1(AsyncClient):
    """``DstackClientV1`` for asyncio, with the same keys, arguments and errors. Await every method.

    **Its keys are other keys** than those of ``AsyncDstackClient``, also for the same name.
    """

    def get_key(
        self, domain: str, algorithm: str, *, root_epoch: int = CURRENT, app_epoch: int = CURRENT
    ) -> Coroutine[Any, Any, DerivedKeyV1]:
        """As ``DstackClientV1.get_key``."""
        return Pending("get_key", self._agent.run(calls_v1.get_key(domain, algorithm, root_epoch, app_epoch)))

    def issue_cert(
        self,
        subject: str = "",
        alt_names: list[str] | None = None,
        usage_ra_tls: bool = False,
        usage_server_auth: bool = True,
        usage_client_auth: bool = False,
        *,
        not_before: int | None = None,
        not_after: int | None = None,
        with_app_info: bool = False,
    ) -> Coroutine[Any, Any, TlsKey]:
        """As ``DstackClientV1.issue_cert``."""
        usages = (usage_ra_tls, usage_server_auth, usage_client_auth)
        call = calls.certificate("/v1/IssueCert", subject, alt_names, *usages, not_before, not_after, with_app_info)
        return Pending("issue_cert", self._agent.run(call))

    def attestation_endpoint(self, *, certificates: Certificates = None) -> AttestationEndpoint:
        """As ``DstackClient.attestation_endpoint``. Do not await it."""
        return AttestationEndpoint(self._agent.blocking(), "/v1/Attest", certificates)

    def answer_challenge(self, challenge: str | bytes | None) -> Coroutine[Any, Any, dict[str, str]]:
        """As ``DstackClientV1.answer_challenge``."""
        return Pending("answer_challenge", self._agent.run_to_end(answer_challenge(challenge, "/v1/Attest")))

    def attest(
        self, report_data: str | bytes, *, include_boottime_gpu_evidence: bool = False
    ) -> Coroutine[Any, Any, AttestResponseV1]:
        """As ``DstackClientV1.attest``. Pass no caller's bytes: use ``answer_challenge``."""
        return Pending("attest", self._agent.run(calls_v1.attest(report_data, include_boottime_gpu_evidence)))

    def attest_gpu(self, nonce: bytes) -> Coroutine[Any, Any, list[GpuEvidence]]:
        """As ``DstackClientV1.attest_gpu``."""
        return Pending("attest_gpu", self._agent.run(calls_v1.attest_gpu(nonce)))

    def info(self) -> Coroutine[Any, Any, InfoResponseV1]:
        return Pending("info", self._agent.run(calls_v1.info()))

    def version(self) -> Coroutine[Any, Any, VersionResponse]:
        return Pending("version", self._agent.run(calls.version("/v1/Version")))
