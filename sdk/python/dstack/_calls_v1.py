"""The requests of the v1 API and the reading of their answers, for its blocking and asynchronous clients."""

from ._calls import to_hex
from ._error import DstackError
from ._exchange import Call, ask
from ._keys import DerivedKeyV1
from ._messages import AttestResponseV1, GpuEvidence, InfoResponseV1
from ._missing_value import check_key_name, named_epochs
from ._results import read_evidence, read_gpu_evidence, read_public_key


def get_key(domain: str, algorithm: str, root_epoch: int, app_epoch: int) -> Call[DerivedKeyV1]:
    """This is no generator itself, so that an asynchronous client refuses a missing value at the caller's line."""
    check_key_name("domain", domain)
    return _ask_for_key(domain, algorithm, named_epochs(root_epoch, app_epoch))


def _ask_for_key(domain: str, algorithm: str, epochs: dict[str, int]) -> Call[DerivedKeyV1]:
    answer = yield from ask("/v1/GetKey", {"domain": domain, "algorithm": algorithm, **epochs})
    key = DerivedKeyV1(bytes.fromhex(answer.hex("key", 32)), answer.hexes("signature_chain"))
    key.public_key = read_public_key(answer, algorithm)
    key.root_epoch, key.app_epoch = answer.count("root_epoch"), answer.count("app_epoch")
    # Agents without epochs ignore the fields and answer with a key of epoch 0.
    if any(getattr(key, field) != epoch for field, epoch in epochs.items()):
        raise DstackError("INVALID_ANSWER", "the guest agent answered with a key of another epoch")
    return key


def attest(report_data: str | bytes, include_boottime_gpu_evidence: bool) -> Call[AttestResponseV1]:
    sent = to_hex("report_data", report_data)
    message = {"report_data": sent, "include_boottime_gpu_evidence": include_boottime_gpu_evidence}
    answer = yield from ask("/v1/Attest", message)
    evidence = [read_gpu_evidence(bundle) for bundle in answer.answers("boottime_gpu_evidence")]
    return AttestResponseV1(read_evidence(answer, "attestation", sent), evidence)


def attest_gpu(nonce: bytes) -> Call[list[GpuEvidence]]:
    sent = to_hex("nonce", nonce)
    answer = yield from ask("/v1/AttestGpu", {"nonce": sent})
    bundles = [read_gpu_evidence(bundle, sent) for bundle in answer.answers("bundles")]
    return bundles or answer.invalid("bundles", "filled in")


def info() -> Call[InfoResponseV1]:
    answer = yield from ask("/v1/Info", {})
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
