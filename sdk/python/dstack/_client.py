from contextlib import suppress
from numbers import Number
from typing import Any, Dict, List, Optional, Union

from ._answer import Answer
from ._challenge import answer_challenge
from ._connection import AgentConnection
from ._error import DstackError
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
from ._results import read_evidence, read_quote, read_signature, read_tls_key, read_token, read_version

#: Seconds. Evidence takes the hardware up to a few.
TIMEOUT = 30.0
PROBE_TIMEOUT = 0.5
NEEDS_AGENT = "named epochs need the agent of dstack-node 0.4 or later"
#: An epoch that was left out. None cannot say that: it is also what a stored record gives for a missing value.
CURRENT: Any = ...


class DstackClient:
    """The guest agent of this confidential VM or enclave. Every method may raise a ``DstackError``.

    Text given as data is sent as UTF-8.
    """

    def __init__(self, endpoint: Optional[str] = None, *, timeout: float = TIMEOUT) -> None:
        """
        :param endpoint: path of a unix socket, or an http(s) URL. Default: ``DSTACK_SIMULATOR_ENDPOINT``, else
            ``/var/run/dstack.sock``
        :param timeout: seconds a call may take
        """
        self._agent = AgentConnection(endpoint, timeout)

    def get_key(
        self,
        path: str = "",
        purpose: str = "",
        algorithm: Optional[str] = None,
        *,
        name: str = "",
        root_epoch: int = CURRENT,
        app_epoch: int = CURRENT,
    ) -> DerivedKey:
        """A key of this application.

        The same path gives the same 32 bytes in every instance, and other bytes in every other application.

        :param purpose: goes into the signature chain and does not change the key
        :param algorithm: ``secp256k1`` (default) or ``ed25519``: what the signature chain vouches for; does not change
            the key
        :param name: another word for ``path``
        :param root_epoch: with ``app_epoch``, those of an earlier key, to get it again after a rotation. None is
            refused
        """
        if not isinstance(name, str):
            raise TypeError(f"get_key: name must be str, not {type(name).__name__}")
        if name and path and name != path:
            raise TypeError("get_key: path and name are both given and differ")
        if algorithm is None and purpose in ("secp256k1", "ed25519"):
            raise TypeError(
                f"get_key(path, purpose, algorithm): {purpose} is an algorithm. For get_key(domain, algorithm), which "
                "gives other keys, use DstackClientV1"
            )
        given = {"root_epoch": root_epoch, "app_epoch": app_epoch}
        epochs = {field: epoch for field, epoch in given.items() if epoch is not CURRENT}
        for field, epoch in epochs.items():
            if not isinstance(epoch, int) or isinstance(epoch, bool):
                raise TypeError(f"get_key: {field} must be int, not {type(epoch).__name__}. Omit it for the current key")
        request = {"path": name or path, "purpose": purpose, "algorithm": algorithm or "secp256k1"}
        if not epochs:
            return _key(self._current_key(request))
        key = _key(self._agent.call("/GetKey", {**request, **epochs}))
        # Older agents ignore the epochs, and answer with the key of their boot.
        if any(getattr(key, field, None) != epoch for field, epoch in epochs.items()):
            raise DstackError("INVALID_ANSWER", f"the guest agent ignored the epochs: {NEEDS_AGENT}")
        # An agent of 0.3 takes boot keys of unknown epochs for those of 0, but says so only when it is asked for them.
        if not self._current_key(request).has("root_epoch"):
            raise DstackError("INVALID_ANSWER", f"the guest agent may not know its own epochs: {NEEDS_AGENT}")
        return key

    def _current_key(self, request: Dict[str, str]) -> Answer:
        """With its epochs, if the agent knows them."""
        try:
            return self._agent.call("/GetKey", {**request, "with_epochs": True})
        except DstackError as error:
            # Beside an empty path, older agents refuse a field that they do not know.
            if request["path"] or error.code not in ("INVALID_ARGUMENT", "REFUSED"):
                raise
        return self._agent.call("/GetKey", request)

    def get_tls_key(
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
        """A new random P-256 key and a certificate for it, signed by the application's CA.

        :param subject: common name of the certificate
        :param alt_names: DNS names and IP addresses
        :param usage_ra_tls: puts the attestation of this instance, bound to the key, into the certificate.
            That key can fetch all of the application's keys, unless the KMS requires session binding.
        :param not_before: Unix seconds, as is ``not_after``
        :param with_app_info: puts application id and the like into the certificate
        """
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
        return read_tls_key(self._agent.call("/GetTlsKey", message))

    def get_token(self, audience: str) -> Token:
        """A token with which this application logs in to another service. The agent caches tokens: ask before each use.

        :param audience: the name that the service expects in the claim ``aud``
        """
        try:
            answer = self._agent.call("/GetToken", {"audience": audience})
        except DstackError as error:
            # Upstream's agent sends no code, so only the text tells that it lacks the method.
            if str(error) != "Service not found: GetToken":
                raise
            problem = "this guest agent gives no tokens: they need the agent of dstack-node 0.3 or later"
            raise DstackError("REFUSED", problem) from None
        return read_token(answer)

    def answer_challenge(self, challenge: Union[str, bytes, None]) -> Dict[str, str]:
        """The answer to ``GET /attestation?challenge=…``, to be sent as JSON. No input gets the caller a key.

        It works on any platform. The evidence is over SHA-512 of "dstack-challenge:" or, for older verifiers,
        "app-data:" and the challenge. So attest no statement of your own under these tags.

        :param challenge: 1 to 64 bytes; text is read as hex
        :raises DstackError: ``INVALID_CHALLENGE`` is the caller's mistake (status 400). After any other code the
            caller should try again (status 503)
        """
        return answer_challenge(challenge, self._agent, "/Attest")

    def get_quote(self, report_data: Union[str, bytes]) -> QuoteResponse:
        """A quote of Intel TDX over at most 64 bytes, padded with zeros.

        On other platforms the quote is empty, and the call warns: use ``attest`` there.

        **Never pass a caller's bytes**: evidence over them can get the caller the application's keys. Use
        ``answer_challenge``.
        """
        sent = to_hex("report_data", report_data)
        return read_quote(self._agent.call("/GetQuote", {"report_data": sent}), sent)

    def attest(self, report_data: Union[str, bytes]) -> AttestResponse:
        """Evidence over at most 64 bytes, padded with zeros, on any platform.

        **Never pass a caller's bytes**: evidence over them can get the caller the application's keys. Use
        ``answer_challenge``.
        """
        sent = to_hex("report_data", report_data)
        return AttestResponse(read_evidence(self._agent.call("/Attest", {"report_data": sent}), "attestation", sent))

    def info(self) -> InfoResponse:
        answer = self._agent.call("/Info", {})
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

    def gpu_info(self) -> GpuInfoResponse:
        return GpuInfoResponse(self._agent.call("/GpuInfo", {}).text("attestation"))

    def emit_event(self, event: str, payload: Union[str, bytes]) -> None:
        """Measures an event into RTMR3, for the life of the instance. Agents of dstack 0.6 refuse this."""
        self._agent.call("/EmitEvent", {"event": event, "payload": to_hex("payload", payload)})

    def sign(self, algorithm: str, data: Union[str, bytes]) -> SignResponse:
        """Signs with a key of the application that stays in the agent.

        :param algorithm: ``ed25519``, ``secp256k1``, or ``secp256k1_prehashed`` for a digest of 32 bytes
        """
        answer = self._agent.call("/Sign", {"algorithm": algorithm, "data": to_hex("data", data)})
        return read_signature(answer, algorithm)

    def verify(
        self, algorithm: str, data: Union[str, bytes], signature: Union[str, bytes], public_key: Union[str, bytes]
    ) -> VerifyResponse:
        """Whether a signature holds under a public key, both as bytes or in hex. Says nothing about whose key it is."""
        message = {"algorithm": algorithm, "data": to_hex("data", data)}
        for name, value in (("signature", signature), ("public_key", public_key)):
            message[name] = value if isinstance(value, str) else to_hex(name, value)
        return VerifyResponse(self._agent.call("/Verify", message).flag("valid"))

    def version(self) -> VersionResponse:
        return read_version(self._agent.call("/Version", {}))

    def is_reachable(self) -> bool:
        """Whether an agent answers within half a second. Never raises."""
        try:
            self._agent.call("/Version", {}, PROBE_TIMEOUT)
        except DstackError as error:
            return error.code not in ("UNREACHABLE", "TIMEOUT")
        return True


def to_hex(name: str, data: Union[str, bytes]) -> str:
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
