"""Answers of the guest agent. Ids, hashes, signatures and evidence are in hex."""

import hashlib
import json
from contextlib import suppress
from dataclasses import dataclass

from ._answer import Answer


@dataclass(frozen=True)
class EventLogEntry:
    """A measured event."""

    #: Register the event was measured into, 0 to 3.
    imr: int
    event_type: int
    #: SHA-384. Empty for run-time events of a quote.
    digest: str
    event: str
    event_payload: str
    #: Of newer run-time events, whose digest is the SHA-384 of it.
    preimage: str = ""

    def computed_digest(self) -> bytes:
        if self.digest:
            return bytes.fromhex(self.digest).ljust(48, b"\0")
        if self.preimage:
            return hashlib.sha384(bytes.fromhex(self.preimage)).digest()
        name = self.event_type.to_bytes(4, "little") + f":{self.event}:".encode()
        return hashlib.sha384(name + bytes.fromhex(self.event_payload)).digest()


@dataclass(frozen=True)
class QuoteResponse:
    """Evidence of Intel TDX."""

    quote: str
    #: JSON list of events.
    event_log: str
    #: The 64 bytes in the quote.
    report_data: str
    #: JSON: the shape of the virtual machine, which verifiers of the OS image need.
    vm_config: str

    def decode_quote(self) -> bytes:
        return bytes.fromhex(self.quote)

    def decode_event_log(self) -> list[EventLogEntry]:
        return [read_event(Answer("/GetQuote", entry)) for entry in json.loads(self.event_log)]

    def replay_rtmrs(self) -> dict[int, str]:
        """RTMR0 to RTMR3, computed from the event log: what the quote must contain if the log is true."""
        registers = {index: bytes(48) for index in range(4)}
        with suppress(KeyError, TypeError, ValueError):
            entries = self.decode_event_log()
            for entry in entries:
                registers[entry.imr] = hashlib.sha384(registers[entry.imr] + entry.computed_digest()).digest()
            # An empty log would give zeros, which look like measurements.
            if entries:
                return {index: register.hex() for index, register in registers.items()}
        return Answer("/GetQuote", {}).invalid("event_log", "a list of events")


def read_event(entry: Answer) -> EventLogEntry:
    return EventLogEntry(
        imr=entry.count("imr"),
        event_type=entry.count("event_type"),
        digest=entry.text("digest", ""),
        event=entry.text("event"),
        event_payload=entry.text("event_payload"),
        preimage=entry.text("preimage", ""),
    )


@dataclass(frozen=True)
class AttestResponse:
    #: Versioned attestation.
    attestation: str

    def decode_attestation(self) -> bytes:
        return bytes.fromhex(self.attestation)


@dataclass(frozen=True)
class TcbInfo:
    """Measurements of the machine. Without Intel TDX, ``mrtd`` and the registers are None."""

    mrtd: str | None
    rtmr0: str | None
    rtmr1: str | None
    rtmr2: str | None
    rtmr3: str | None
    mr_aggregated: str
    os_image_hash: str
    compose_hash: str
    device_id: str
    #: The file ``app-compose.json``, to the byte.
    app_compose: str
    event_log: list[EventLogEntry]


@dataclass(frozen=True)
class InfoResponse:
    """The application and its instance."""

    app_id: str
    instance_id: str
    #: Certificate chain of this instance in PEM. Empty until the KMS has signed it.
    app_cert: str
    tcb_info: TcbInfo
    app_name: str
    device_id: str
    mr_aggregated: str
    os_image_hash: str
    #: JSON: ``{"name": …, "id": …}``.
    key_provider_info: str
    compose_hash: str
    vm_config: str
    cloud_vendor: str
    cloud_product: str


@dataclass(frozen=True)
class SignResponse:
    #: 64 bytes.
    signature: str
    #: The signature, then the two of ``DerivedKey.signature_chain``.
    signature_chain: list[str]
    public_key: str

    def decode_signature(self) -> bytes:
        return bytes.fromhex(self.signature)

    def decode_signature_chain(self) -> list[bytes]:
        return [bytes.fromhex(signature) for signature in self.signature_chain]

    def decode_public_key(self) -> bytes:
        return bytes.fromhex(self.public_key)


@dataclass(frozen=True)
class VerifyResponse:
    #: It is always True, because ``verify`` raises for any other signature.
    valid: bool


@dataclass(frozen=True)
class VersionResponse:
    version: str
    rev: str


@dataclass(frozen=True)
class GpuInfoResponse:
    #: What the GPU attestation tool wrote at boot. Empty without a GPU.
    attestation: str


@dataclass(frozen=True)
class GpuEvidence:
    """Evidence of GPUs, in the format that ``format`` names."""

    vendor: str
    format: str
    evidence: str


@dataclass(frozen=True)
class AttestResponseV1(AttestResponse):
    #: Recorded at boot. Empty unless asked for, and without a GPU.
    boottime_gpu_evidence: list[GpuEvidence]


@dataclass(frozen=True)
class InfoResponseV1:
    """The application and its instance."""

    app_id: str
    app_name: str
    compose_hash: str
    #: The file ``app-compose.json``, to the byte.
    app_compose: str
    instance_id: str
    device_id: str
    os_image_hash: str
    mr_aggregated: str
    vm_config: str
    #: JSON: ``{"name": …, "id": …}``.
    key_provider_info: str
    cloud_vendor: str
    cloud_product: str
