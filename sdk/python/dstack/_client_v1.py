from . import _calls as calls
from . import _calls_v1 as calls_v1
from ._attestation_endpoint import AttestationEndpoint, Certificates
from ._base_client import BlockingClient
from ._challenge import answer_challenge
from ._keys import DerivedKeyV1, TlsKey
from ._messages import AttestResponseV1, GpuEvidence, InfoResponseV1, VersionResponse
from ._missing_value import CURRENT


class DstackClientV1(BlockingClient):
    """The v1 API of guest agents since dstack 0.6.

    **Its keys are other keys** than those of ``DstackClient``, also for the same name. Every method may raise a
    ``DstackError``.
    """

    def get_key(
        self, domain: str, algorithm: str, *, root_epoch: int = CURRENT, app_epoch: int = CURRENT
    ) -> DerivedKeyV1:
        """A key of this application. Domain and algorithm both change the key.

        None as the domain or as an epoch raises a ``TypeError``.

        :param algorithm: ``secp256k1`` or ``ed25519``
        :param root_epoch: epoch of the KMS root key. Default: the one this instance started with
        :param app_epoch: epoch of the application's key. Default: the one this instance started with
        """
        return self._agent.run(calls_v1.get_key(domain, algorithm, root_epoch, app_epoch))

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
    ) -> TlsKey:
        """A new random P-256 key and a certificate for it. The arguments are those of ``DstackClient.get_tls_key``."""
        usages = (usage_ra_tls, usage_server_auth, usage_client_auth)
        call = calls.certificate("/v1/IssueCert", subject, alt_names, *usages, not_before, not_after, with_app_info)
        return self._agent.run(call)

    def attestation_endpoint(self, *, certificates: Certificates = None) -> AttestationEndpoint:
        """As ``DstackClient.attestation_endpoint``."""
        return AttestationEndpoint(self._agent, "/v1/Attest", certificates)

    def answer_challenge(self, challenge: str | bytes | None) -> dict[str, str]:
        """The answer to ``GET /attestation?challenge=…``, as that of ``DstackClient.answer_challenge``."""
        return self._agent.run(answer_challenge(challenge, "/v1/Attest"))

    def attest(self, report_data: str | bytes, *, include_boottime_gpu_evidence: bool = False) -> AttestResponseV1:
        """Evidence over at most 64 bytes, padded with zeros, on any platform.

        Pass no caller's bytes, which can get the caller a certificate of the application. Use
        ``answer_challenge``. On SEV-SNP, our agent takes at most 32 bytes.
        """
        return self._agent.run(calls_v1.attest(report_data, include_boottime_gpu_evidence))

    def attest_gpu(self, nonce: bytes) -> list[GpuEvidence]:
        """Fresh evidence of the GPUs over a nonce of 32 bytes."""
        return self._agent.run(calls_v1.attest_gpu(nonce))

    def info(self) -> InfoResponseV1:
        return self._agent.run(calls_v1.info())

    def version(self) -> VersionResponse:
        return self._agent.run(calls.version("/v1/Version"))
