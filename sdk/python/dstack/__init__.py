"""Keys, attestation and TLS certificates for applications inside a dstack confidential VM or enclave."""

from pkgutil import extend_path as _extend_path

from ._client import DstackClient
from ._client_v1 import DstackClientV1
from ._error import DstackError
from ._keys import DerivedKey, DerivedKeyV1, TlsKey, Token
from ._messages import (
    AttestResponse,
    AttestResponseV1,
    EventLogEntry,
    GpuEvidence,
    GpuInfoResponse,
    InfoResponse,
    InfoResponseV1,
    QuoteResponse,
    SignResponse,
    TcbInfo,
    VerifyResponse,
    VersionResponse,
)

# Code generated from the protos is in a package `dstack` too, which this one would hide.
__path__ = _extend_path(__path__, __name__)

#: Name of the same class in the published SDK 0.6.
DstackClientV0 = DstackClient

__all__ = [
    "AttestResponse",
    "AttestResponseV1",
    "DerivedKey",
    "DerivedKeyV1",
    "DstackClient",
    "DstackClientV0",
    "DstackClientV1",
    "DstackError",
    "EventLogEntry",
    "GpuEvidence",
    "GpuInfoResponse",
    "InfoResponse",
    "InfoResponseV1",
    "QuoteResponse",
    "SignResponse",
    "TcbInfo",
    "TlsKey",
    "Token",
    "VerifyResponse",
    "VersionResponse",
]
