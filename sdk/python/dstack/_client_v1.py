from typing import Dict, List, Optional, Union

from ._challenge import answer_challenge
from ._client import TIMEOUT, to_hex
from ._connection import AgentConnection
from ._error import DstackError
from ._keys import DerivedKeyV1, TlsKey
from ._messages import AttestResponseV1, GpuEvidence, InfoResponseV1, VersionResponse
from ._results import read_evidence, read_gpu_evidence, read_public_key, read_tls_key, read_version


class DstackClientV1:
    """The v1 API of guest agents since dstack 0.6.

    **Its keys are other keys** than those of ``DstackClient``, also for the same name. Every method may raise a
    ``DstackError``.
    """

    def __init__(self, endpoint: Optional[str] = None, *, timeout: float = TIMEOUT) -> None:
        """The arguments are those of ``DstackClient``."""
        self._agent = AgentConnection(endpoint, timeout)

    def get_key(
        self, domain: str, algorithm: str, *, root_epoch: Optional[int] = None, app_epoch: Optional[int] = None
    ) -> DerivedKeyV1:
        """A key of this application. Domain and algorithm both change the key.

        :param algorithm: ``secp256k1`` or ``ed25519``
        :param root_epoch: epoch of the KMS root key. Default: the one this instance started with
        :param app_epoch: epoch of the application's key. Default: the one this instance started with
        """
        message = {"domain": domain, "algorithm": algorithm, "root_epoch": root_epoch, "app_epoch": app_epoch}
        answer = self._agent.call("/v1/GetKey", message)
        key = DerivedKeyV1(bytes.fromhex(answer.hex("key", 32)), answer.hexes("signature_chain"))
        key.public_key = read_public_key(answer, algorithm)
        key.root_epoch, key.app_epoch = answer.count("root_epoch"), answer.count("app_epoch")
        # Agents without epochs ignore the fields and answer with a key of epoch 0.
        if root_epoch not in (None, key.root_epoch) or app_epoch not in (None, key.app_epoch):
            raise DstackError("INVALID_ANSWER", "the guest agent answered with a key of another epoch")
        return key

    def issue_cert(
        self,
        subject: str = "",
        alt_names: Optional[List[str]] = None,
        usage_ra_tls: bool = False,
        usage_server_auth: bool = True,
        usage_client_auth: bool = False,
        *,
        not_before: Optional[int] = None,
        not_after: Optional[int] = None,
        with_app_info: bool = False,
    ) -> TlsKey:
        """A new random P-256 key and a certificate for it. The arguments are those of ``DstackClient.get_tls_key``."""
        message = {
            "subject": subject,
            "alt_names": alt_names or [],
            "usage_ra_tls": usage_ra_tls,
            "usage_server_auth": usage_server_auth,
            "usage_client_auth": usage_client_auth,
            "not_before": not_before,
            "not_after": not_after,
            "with_app_info": with_app_info,
        }
        return read_tls_key(self._agent.call("/v1/IssueCert", message))

    def answer_challenge(self, challenge: Union[str, bytes, None]) -> Dict[str, str]:
        """The answer to ``GET /attestation?challenge=…``, as that of ``DstackClient.answer_challenge``."""
        return answer_challenge(challenge, self._agent, "/v1/Attest")

    def attest(
        self, report_data: Union[str, bytes], *, include_boottime_gpu_evidence: bool = False
    ) -> AttestResponseV1:
        """Evidence over at most 64 bytes, padded with zeros, on any platform.

        **Never pass a caller's bytes**: evidence over them can get the caller the application's keys. Use
        ``answer_challenge``.
        """
        sent = to_hex("report_data", report_data)
        message = {"report_data": sent, "include_boottime_gpu_evidence": include_boottime_gpu_evidence}
        answer = self._agent.call("/v1/Attest", message)
        evidence = [read_gpu_evidence(bundle) for bundle in answer.answers("boottime_gpu_evidence")]
        return AttestResponseV1(read_evidence(answer, "attestation", sent), evidence)

    def attest_gpu(self, nonce: bytes) -> List[GpuEvidence]:
        """Fresh evidence of the GPUs over a nonce of 32 bytes."""
        sent = to_hex("nonce", nonce)
        answer = self._agent.call("/v1/AttestGpu", {"nonce": sent})
        bundles = [read_gpu_evidence(bundle, sent) for bundle in answer.answers("bundles")]
        return bundles or answer.invalid("bundles", "filled in")

    def info(self) -> InfoResponseV1:
        answer = self._agent.call("/v1/Info", {})
        return InfoResponseV1(
            app_id=answer.text("app_id"),
            app_name=answer.text("app_name"),
            compose_hash=answer.text("compose_hash"),
            app_compose=answer.text("app_compose"),
            instance_id=answer.text("instance_id"),
            device_id=answer.text("device_id"),
            os_image_hash=answer.text("os_image_hash", ""),
            mr_aggregated=answer.text("mr_aggregated", ""),
            vm_config=answer.text("vm_config"),
            key_provider_info=answer.text("key_provider_info"),
            cloud_vendor=answer.text("cloud_vendor"),
            cloud_product=answer.text("cloud_product"),
        )

    def version(self) -> VersionResponse:
        return read_version(self._agent.call("/v1/Version", {}))
