from . import _calls as calls
from ._attestation_endpoint import AttestationEndpoint, Certificates
from ._base_client import BlockingClient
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


class DstackClient(BlockingClient):
    """The guest agent of this confidential VM or enclave. Every method may raise a ``DstackError``.

    Text given as data is sent as UTF-8.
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
    ) -> DerivedKey:
        """A key of this application.

        The same path gives the same 32 bytes in every instance, and other bytes in every other application.

        :param path: a missing one raises a ``TypeError``, and one with the part "None" a ``ValueError``
        :param purpose: goes into the signature chain and does not change the key
        :param algorithm: ``secp256k1`` (default) or ``ed25519``: what the signature chain vouches for; does not change
            the key
        :param name: another word for ``path``
        :param root_epoch: with ``app_epoch``, those of an earlier key, to get it again after a rotation. None is
            refused
        """
        return self._agent.run(calls.get_key(path, purpose, algorithm, name, root_epoch, app_epoch))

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
    ) -> TlsKey:
        """A new random P-256 key and a certificate for it, signed by the application's CA.

        :param subject: common name of the certificate
        :param alt_names: DNS names and IP addresses
        :param usage_ra_tls: puts the attestation of this instance, bound to the key, into the certificate.
            That key can fetch all of the application's keys if it is only a client's.
        :param not_before: Unix seconds, as is ``not_after``
        :param with_app_info: puts application id and the like into the certificate
        """
        usages = (usage_ra_tls, usage_server_auth, usage_client_auth)
        call = calls.certificate("/GetTlsKey", subject, alt_names, *usages, not_before, not_after, with_app_info)
        return self._agent.run(call)

    def get_token(self, audience: str) -> Token:
        """A token with which this application logs in to another service. The agent caches tokens: ask before each use.

        :param audience: the name that the service expects in the claim ``aud``
        """
        return self._agent.run(calls.get_token(audience))

    def attestation_endpoint(self, *, certificates: Certificates = None) -> AttestationEndpoint:
        """The whole of ``GET /attestation``, as an ASGI application. Make it once, and use it for all requests.

        Visitors who ask at the same time share one piece of evidence, which also names the keys of ``certificates``.
        Those are the certificates of this application's own TLS servers: files in PEM or DER, or folders that are
        searched for ``.crt`` and ``.pem``. **Name no certificate whose key is outside the machine.**
        """
        return AttestationEndpoint(self._agent, "/Attest", certificates)

    def answer_challenge(self, challenge: str | bytes | None) -> dict[str, str]:
        """The answer to ``GET /attestation?challenge=…``, to be sent as JSON. No input gets the caller a key.

        It works on any platform. The evidence is over SHA-512 of "dstack-challenge:" and the challenge. So attest no
        statement of your own under that tag.

        :param challenge: 1 to 64 bytes; text is read as hex
        :raises DstackError: ``INVALID_CHALLENGE`` is the caller's mistake (status 400). After any other code the
            caller should try again (status 503)
        """
        return self._agent.run(answer_challenge(challenge, "/Attest"))

    def get_quote(self, report_data: str | bytes) -> QuoteResponse:
        """A quote of Intel TDX over at most 64 bytes, padded with zeros.

        Other platforms fail with ``UNSUPPORTED_PLATFORM``: use ``attest`` there.

        Pass no caller's bytes, which can get the caller a certificate of the application. Use
        ``answer_challenge``.
        """
        return self._agent.run(calls.get_quote(report_data))

    def attest(self, report_data: str | bytes) -> AttestResponse:
        """Evidence over at most 64 bytes, padded with zeros, on any platform.

        Pass no caller's bytes, which can get the caller a certificate of the application. Use
        ``answer_challenge``. On SEV-SNP, our agent takes at most 32 bytes.
        """
        return self._agent.run(calls.attest(report_data))

    def info(self) -> InfoResponse:
        return self._agent.run(calls.info())

    def gpu_info(self) -> GpuInfoResponse:
        return self._agent.run(calls.gpu_info())

    def emit_event(self, event: str, payload: str | bytes) -> None:
        """Measures an event into RTMR3, for the life of the instance. Agents of dstack 0.6 refuse this."""
        self._agent.run(calls.emit_event(event, payload))

    def sign(self, algorithm: str, data: str | bytes) -> SignResponse:
        """Signs with the application's key of the path "vms". ``get_key("vms")`` returns that private key.

        :param algorithm: ``ed25519``, ``secp256k1``, or ``secp256k1_prehashed`` for a digest of 32 bytes
        """
        return self._agent.run(calls.sign(algorithm, data))

    def verify(
        self, algorithm: str, data: str | bytes, signature: str | bytes, public_key: str | bytes
    ) -> VerifyResponse:
        """Checks a signature under a public key, both as bytes or in hex. It does not say whose key that is.

        :raises DstackError: ``INVALID_SIGNATURE`` unless the signature is valid
        """
        return self._agent.run(calls.verify(algorithm, data, signature, public_key))

    def version(self) -> VersionResponse:
        return self._agent.run(calls.version("/Version"))

    def is_reachable(self) -> bool:
        """Is true if an agent answers within half a second, and false for another service. Never raises."""
        return self._agent.run(calls.is_reachable())
