"""An answer counts only if it holds what was asked for (spec/sdk-responses.md). No signature is verified here."""

import re

from ._answer import Answer
from ._error import DstackError
from ._keys import TlsKey, Token
from ._messages import GpuEvidence, QuoteResponse, SignResponse, VersionResponse
from ._warnings import warn_once

FRESH_GPU_FORMAT = "nvidia-nvattest-collect-evidence-json-v1"
OTHER_DATA = "the evidence does not hold the report data that were sent, so it may be a simulator's recording"


def read_public_key(answer: Answer, algorithm: str) -> str:
    return answer.hex("public_key", 32 if algorithm == "ed25519" else 33)


def read_signature(answer: Answer, algorithm: str) -> SignResponse:
    signature, chain = answer.hex("signature", 64), answer.hexes("signature_chain")
    return SignResponse(signature, chain, read_public_key(answer, algorithm))


def read_tls_key(answer: Answer) -> TlsKey:
    key, chain = answer.text("key"), answer.texts("certificate_chain")
    if not _is_pem(key, "PRIVATE KEY"):
        answer.invalid("key", "a private key in PEM")
    if not chain or not all(_is_pem(each, "CERTIFICATE") for each in chain):
        answer.invalid("certificate_chain", "a list of certificates in PEM")
    return TlsKey(key, chain, answer.text("kms_server_ca", "") or None)


def _is_pem(text: str, label: str) -> bool:
    parts = text.split("-----")
    return parts[1:4:2] == [f"BEGIN {label}", f"END {label}"] and parts[2].strip() != ""


def read_token(answer: Answer) -> Token:
    token = answer.text("token")
    if not re.fullmatch(r"[^.]+\.[^.]+\.[^.]+", token):
        answer.invalid("token", "a signed JWT")
    return Token(token, answer.filled("spiffe_id"), answer.time("expires_at"))


def read_evidence(answer: Answer, name: str, report_data: str) -> str:
    """A simulator with `patch_report_data = false` is meant to give evidence over other data, so that only warns."""
    answer.filled(name)
    evidence = answer.hex(name)
    if not holds(evidence, report_data):
        warn_once(OTHER_DATA)
    return evidence


def holds(evidence: str, report_data: str) -> bool:
    """Both are in hex."""
    data = bytes.fromhex(_padded(report_data))
    # MessagePack has the bytes as a list of numbers.
    listed = b"".join(bytes([byte] if byte < 0x80 else [0xCC, byte]) for byte in data)
    return any(form in bytes.fromhex(evidence) for form in (data, listed))


def _padded(report_data: str) -> str:
    return report_data.ljust(128, "0")


def read_quote(answer: Answer, report_data: str) -> QuoteResponse:
    quote, told = answer.hex("quote"), answer.text("report_data", "")
    if not quote:
        raise DstackError("UNSUPPORTED_PLATFORM", "this machine has no Intel TDX, and so no quote: use attest")
    if told.lower() not in ("", _padded(report_data)):
        answer.invalid("report_data", "the data that were sent")
    read_evidence(answer, "quote", report_data)
    return QuoteResponse(quote, answer.text("event_log"), told, answer.text("vm_config", ""))


def read_gpu_evidence(bundle: Answer, nonce: str = "") -> GpuEvidence:
    """The nonce is in hex, and is given for fresh evidence."""
    result = GpuEvidence(bundle.filled("vendor"), bundle.filled("format"), bundle.hex("evidence"))
    bundle.filled("evidence")
    # Another format may have the nonce in any encoding.
    if result.format == FRESH_GPU_FORMAT and nonce.encode() not in bytes.fromhex(result.evidence).lower():
        bundle.invalid("evidence", "over the nonce that was sent")
    return result


def read_version(answer: Answer) -> VersionResponse:
    return VersionResponse(answer.filled("version"), answer.text("rev"))
