from collections.abc import Coroutine
from typing import Any

from . import _calls as calls
from ._async_base_client import AsyncClient
from ._attestation_endpoint import AttestationEndpoint, Certificates
from ._challenge import answer_challenge
from ._keys import DerivedKey, TlsKey, Token
from ._messages import (
    AttestResponse,
    GpuInfoResponse,
    InfoResponse,
    QuoteResponse,
    SignResponse,
    VerifyResponse,
    VersionResponse,
)
from ._missing_value import CURRENT, UNNAMED
from ._pending import Pending, coroutine_methods


@coroutine_methods
class AsyncDstackClient(AsyncClient):
    """``DstackClient`` for asyncio, with the same keys, arguments and errors. Await every method.

    One client serves any number of tasks and event loops.
    """

    def get_key(
        self,
        path: str = UNNAMED,
        purpose: str = "",
        algorithm: str | None = None,
        *,
        name: str = UNNAMED,
        root_epoch: int = CURRENT,
        app_epoch: int = CURRENT,
    ) -> Coroutine[Any, Any, DerivedKey]:
        """As ``DstackClient.get_key``."""
        return Pending("get_key", self._agent.run(calls.get_key(path, purpose, algorithm, name, root_epoch, app_epoch)))

    def get_tls_key(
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
        """As ``DstackClient.get_tls_key``."""
        usages = (usage_ra_tls, usage_server_auth, usage_client_auth)
        call = calls.certificate("/GetTlsKey", subject, alt_names, *usages, not_before, not_after, with_app_info)
        return Pending("get_tls_key", self._agent.run(call))

    def get_token(self, audience: str) -> Coroutine[Any, Any, Token]:
        """As ``DstackClient.get_token``."""
        return Pending("get_token", self._agent.run(calls.get_token(audience)))

    def attestation_endpoint(self, *, certificates: Certificates = None) -> AttestationEndpoint:
        """As ``DstackClient.attestation_endpoint``. Do not await it."""
        return AttestationEndpoint(self._agent.blocking(), "/Attest", certificates)

    def answer_challenge(self, challenge: str | bytes | None) -> Coroutine[Any, Any, dict[str, str]]:
        """As ``DstackClient.answer_challenge``."""
        return Pending("answer_challenge", self._agent.run_to_end(answer_challenge(challenge, "/Attest")))

    def get_quote(self, report_data: str | bytes) -> Coroutine[Any, Any, QuoteResponse]:
        """As ``DstackClient.get_quote``. Pass no caller's bytes: use ``answer_challenge``."""
        return Pending("get_quote", self._agent.run(calls.get_quote(report_data)))

    def attest(self, report_data: str | bytes) -> Coroutine[Any, Any, AttestResponse]:
        """As ``DstackClient.attest``. Pass no caller's bytes: use ``answer_challenge``."""
        return Pending("attest", self._agent.run(calls.attest(report_data)))

    def info(self) -> Coroutine[Any, Any, InfoResponse]:
        return Pending("info", self._agent.run(calls.info()))

    def gpu_info(self) -> Coroutine[Any, Any, GpuInfoResponse]:
        return Pending("gpu_info", self._agent.run(calls.gpu_info()))

    def emit_event(self, event: str, payload: str | bytes) -> Coroutine[Any, Any, None]:
        """As ``DstackClient.emit_event``."""
        return Pending("emit_event", self._agent.run(calls.emit_event(event, payload)))

    def sign(self, algorithm: str, data: str | bytes) -> Coroutine[Any, Any, SignResponse]:
        """As ``DstackClient.sign``."""
        return Pending("sign", self._agent.run(calls.sign(algorithm, data)))

    def verify(
        self, algorithm: str, data: str | bytes, signature: str | bytes, public_key: str | bytes
    ) -> Coroutine[Any, Any, VerifyResponse]:
        """As ``DstackClient.verify``."""
        return Pending("verify", self._agent.run(calls.verify(algorithm, data, signature, public_key)))

    def version(self) -> Coroutine[Any, Any, VersionResponse]:
        return Pending("version", self._agent.run(calls.version("/Version")))

    def is_reachable(self) -> Coroutine[Any, Any, bool]:
        """As ``DstackClient.is_reachable``."""
        return Pending("is_reachable", self._agent.run(calls.is_reachable()))
