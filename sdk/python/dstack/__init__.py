"""Keys, attestation and TLS certificates for applications inside a dstack confidential VM or enclave."""

from pkgutil import extend_path as _extend_path

from ._async_client import AsyncDstackClient
from ._async_client_v1 import AsyncDstackClientV1
from ._attestation_endpoint import AttestationEndpoint, EndpointResponse
from ._client import DstackClient
from ._client_v1 import DstackClientV1
from ._error import DstackError
from ._keys import DerivedKey, DerivedKeyV1, TlsKey, Token, legacy_text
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

#: Names of the same classes in the published SDK 0.6.
DstackClientV0 = DstackClient
AsyncDstackClientV0 = AsyncDstackClient

__all__ = [
    "AsyncDstackClient",
    "AsyncDstackClientV0",
    "AsyncDstackClientV1",
    "AttestResponse",
    "AttestResponseV1",
    "AttestationEndpoint",
    "DerivedKey",
    "DerivedKeyV1",
    "DstackClient",
    "DstackClientV0",
    "DstackClientV1",
    "DstackError",
    "EndpointResponse",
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
    "legacy_text",
]
