"""The requests of the unversioned API and the reading of their answers, for its blocking and asynchronous clients."""

from contextlib import suppress
from numbers import Number

from ._answer import Answer
from ._error import DstackError
from ._exchange import Call, ask
from ._keys import DerivedKey, TlsKey, Token
from ._messages import (
    AttestResponse,
    GpuInfoResponse,
    InfoResponse,
    QuoteResponse,
    SignResponse,
    TcbInfo,
    VerifyResponse,
    VersionResponse,
    read_event,
)
from ._missing_value import UNNAMED, check_key_name, named_epochs
from ._results import read_evidence, read_quote, read_signature, read_tls_key, read_token, read_version

PROBE_TIMEOUT = 0.5
NEEDS_AGENT = "named epochs need the agent of dstack-node"


def get_key(
    path: str, purpose: str, algorithm: str | None, name: str, root_epoch: int, app_epoch: int
) -> Call[DerivedKey]:
    """This is no generator itself, so that an asynchronous client refuses a missing value at the caller's line."""
    if path is not UNNAMED and name is not UNNAMED and name != path:
        raise TypeError("get_key: path and name are both given and differ")
    chosen = path if name is UNNAMED else name
    check_key_name("path", chosen)
    if algorithm is None and purpose in ("secp256k1", "ed25519"):
        raise TypeError(
            f"get_key(path, purpose, algorithm): {purpose} is an algorithm. For get_key(domain, algorithm), which "
            "gives other keys, use DstackClientV1 or AsyncDstackClientV1"
        )
    request = {"path": chosen, "purpose": purpose, "algorithm": algorithm or "secp256k1"}
    return _ask_for_key(request, named_epochs(root_epoch, app_epoch))


def _ask_for_key(request: dict[str, str], epochs: dict[str, int]) -> Call[DerivedKey]:
    if not epochs:
        return _key((yield from ask("/GetKey", {**request, "with_epochs": True})))
    key = _key((yield from ask("/GetKey", {**request, **epochs})))
    # Upstream's agent ignores the epochs, and answers with the key of its boot.
    if any(getattr(key, field, None) != epoch for field, epoch in epochs.items()):
        raise DstackError("INVALID_ANSWER", f"the guest agent ignored the epochs: {NEEDS_AGENT}")
    return key


def certificate(
    path: str,
    subject: str,
    alt_names: list[str] | None,
    usage_ra_tls: bool,
    usage_server_auth: bool,
    usage_client_auth: bool,
    not_before: int | None,
    not_after: int | None,
    with_app_info: bool,
) -> Call[TlsKey]:
    """Shared by both generations of the API."""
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
    return read_tls_key((yield from ask(path, message)))


def get_token(audience: str) -> Call[Token]:
    try:
        answer = yield from ask("/GetToken", {"audience": audience})
    except DstackError as error:
        # Upstream's agent sends no code, so only the text tells that it lacks the method.
        if str(error) != "Service not found: GetToken":
            raise
        problem = "this guest agent gives no tokens: they need the agent of dstack-node"
        raise DstackError("REFUSED", problem) from None
    return read_token(answer)


def get_quote(report_data: str | bytes) -> Call[QuoteResponse]:
    sent = to_hex("report_data", report_data)
    return read_quote((yield from ask("/GetQuote", {"report_data": sent})), sent)


def attest(report_data: str | bytes) -> Call[AttestResponse]:
    sent = to_hex("report_data", report_data)
    answer = yield from ask("/Attest", {"report_data": sent})
    return AttestResponse(read_evidence(answer, "attestation", sent))


def info() -> Call[InfoResponse]:
    answer = yield from ask("/Info", {})
    return InfoResponse(
        app_id=answer.text("app_id"),
        instance_id=answer.text("instance_id"),
        app_cert=answer.text("app_cert"),
        tcb_info=_tcb_info(answer.json("tcb_info")),
        app_name=answer.text("app_name"),
        device_id=answer.text("device_id"),
        mr_aggregated=answer.text("mr_aggregated", ""),
        os_image_hash=answer.text("os_image_hash", ""),
        key_provider_info=answer.text("key_provider_info"),
        compose_hash=answer.text("compose_hash"),
        vm_config=answer.text("vm_config", ""),
        cloud_vendor=answer.text("cloud_vendor", ""),
        cloud_product=answer.text("cloud_product", ""),
    )


def gpu_info() -> Call[GpuInfoResponse]:
    answer = yield from ask("/GpuInfo", {})
    return GpuInfoResponse(answer.text("attestation"))


def emit_event(event: str, payload: str | bytes) -> Call[None]:
    yield from ask("/EmitEvent", {"event": event, "payload": to_hex("payload", payload)})


def sign(algorithm: str, data: str | bytes) -> Call[SignResponse]:
    answer = yield from ask("/Sign", {"algorithm": algorithm, "data": to_hex("data", data)})
    return read_signature(answer, algorithm)


def verify(algorithm: str, data: str | bytes, signature: str | bytes, public_key: str | bytes) -> Call[VerifyResponse]:
    message = {"algorithm": algorithm, "data": to_hex("data", data)}
    for name, value in (("signature", signature), ("public_key", public_key)):
        message[name] = value if isinstance(value, str) else to_hex(name, value)
    answer = yield from ask("/Verify", message)
    if not answer.flag("valid"):
        raise DstackError("INVALID_SIGNATURE", "the signature is not valid for this data and this public key")
    return VerifyResponse(True)


def version(path: str) -> Call[VersionResponse]:
    """Shared by both generations of the API."""
    return read_version((yield from ask(path, {})))


def is_reachable() -> Call[bool]:
    # Upstream's older agents refuse the first call, and so does another service.
    for path in ("/Version", "/Info"):
        try:
            yield from ask(path, {}, PROBE_TIMEOUT)
        except DstackError as error:
            if error.code != "REFUSED":
                return error.code not in ("UNREACHABLE", "TIMEOUT", "INVALID_ANSWER")
        else:
            return True
    return False


def to_hex(name: str, data: str | bytes) -> str:
    """Text is taken as UTF-8."""
    if isinstance(data, str):
        return data.encode().hex()
    # bytes(5) would be five zeros.
    if not isinstance(data, Number):
        with suppress(TypeError):
            return bytes(data).hex()
    raise TypeError(f"{name} must be str or bytes, not {type(data).__name__}")


def _key(answer: Answer) -> DerivedKey:
    key = DerivedKey(bytes.fromhex(answer.hex("key", 32)), answer.hexes("signature_chain"))
    if answer.has("root_epoch") != answer.has("app_epoch"):
        answer.invalid("one of the two epochs", "there")
    if answer.has("root_epoch"):
        key.root_epoch, key.app_epoch = answer.count("root_epoch"), answer.count("app_epoch")
    return key


def _tcb_info(answer: Answer) -> TcbInfo:
    return TcbInfo(
        mrtd=answer.optional_text("mrtd"),
        rtmr0=answer.optional_text("rtmr0"),
        rtmr1=answer.optional_text("rtmr1"),
        rtmr2=answer.optional_text("rtmr2"),
        rtmr3=answer.optional_text("rtmr3"),
        mr_aggregated=answer.text("mr_aggregated", ""),
        os_image_hash=answer.text("os_image_hash", ""),
        compose_hash=answer.text("compose_hash", ""),
        device_id=answer.text("device_id", ""),
        app_compose=answer.text("app_compose"),
        event_log=[read_event(entry) for entry in answer.answers("event_log")],
    )
