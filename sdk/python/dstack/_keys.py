import base64
import re
from collections.abc import Sequence
from typing import NoReturn, Self

from ._secret import digest, fingerprint, text_error

#: PKCS#8 begins with 36 bytes that all P-256 keys share. Fewer bytes than this have under 96 bits of the key.
_SHORTEST_DER = 48


class DerivedKey(bytes):
    """The bytes of a derived key, with the fields and methods of the published dstack SDK."""

    #: Two signatures of 65 bytes, in hex: the application's key over purpose and public key, then the KMS root over the
    #: application's key. The second one is empty where no KMS gave the keys.
    signature_chain: list[str]
    #: With ``app_epoch``, it gives this key again after a rotation. If the agent did not tell them, the key lacks both
    #: attributes.
    root_epoch: int
    app_epoch: int

    def __new__(cls, key: bytes, signature_chain: Sequence[str] = ()) -> Self:
        self = super().__new__(cls, key)
        self.signature_chain = list(signature_chain)
        return self

    @property
    def key(self) -> str:
        """The same bytes, in hex."""
        return self.hex()

    def decode_key(self) -> bytes:
        return bytes(self)

    def decode_signature_chain(self) -> list[bytes]:
        return [bytes.fromhex(signature) for signature in self.signature_chain]

    def __repr__(self) -> str:
        """Logs and error reports contain this, so it gives away neither the key nor its ``legacy_text``."""
        return f"<{fingerprint('log', self)} {type(self).__name__}>"

    def __str__(self) -> NoReturn:
        raise text_error("key.hex()")

    def __int__(self) -> int:
        """Python's own error would quote the bytes."""
        raise ValueError("a key is no numeral: use int.from_bytes(key, 'big')")


class DerivedKeyV1(DerivedKey):
    """A key of the v1 API, with its public key (hex) and the epochs it comes from."""

    public_key: str
    root_epoch: int
    app_epoch: int


class Token:
    """A short-lived OpenID Connect token (a JWT-SVID). Its ``repr`` does not show the JWT."""

    def __init__(self, token: str, spiffe_id: str, expires_at: int) -> None:
        #: The JWT. Whoever has it can act as this application at the audience.
        self.token = token
        #: The claim ``sub``: ``spiffe://<trust domain>/app/<application id>``.
        self.spiffe_id = spiffe_id
        #: The claim ``exp``, Unix seconds.
        self.expires_at = expires_at

    def __repr__(self) -> str:
        return f"<{fingerprint('log', self.token.encode())} Token of {self.spiffe_id}, expires at {self.expires_at}>"

    def __str__(self) -> NoReturn:
        raise text_error("its field token")


class TlsKey:
    """A private key and its certificates."""

    def __init__(self, key: str, certificate_chain: list[str], kms_server_ca: str | None = None) -> None:
        #: P-256 private key, PKCS#8 PEM.
        self.key = key
        #: Certificates in PEM, leaf first, root last.
        self.certificate_chain = certificate_chain
        #: With usage_ra_tls and usage_client_auth: the CA in PEM under which only the KMS verifies.
        self.kms_server_ca = kms_server_ca

    def as_uint8array(self, max_length: int | None = None) -> bytes:
        """The private key as PKCS#8 DER, or its first ``max_length`` bytes.

        Fewer than 48 bytes would be almost the same for every key, so they come from a digest of the key.
        """
        der = base64.b64decode(re.sub(r"-----[A-Z ]+-----|\s", "", self.key))
        start = der[:max_length]
        if len(start) >= min(_SHORTEST_DER, len(der)):
            return start
        return digest("bytes", der)[: len(start)]

    def __repr__(self) -> str:
        return f"<{fingerprint('log', self.key.encode())} TlsKey>"

    def __str__(self) -> NoReturn:
        raise text_error("its field key")


def legacy_text(secret: DerivedKey | TlsKey | Token) -> str:
    """Returns the text that ``str(secret)`` gave up to SDK 0.1.2, to open data that was encrypted under it.

    The result is a secret. For new data, use ``key.hex()``.
    """
    if isinstance(secret, DerivedKey):
        return fingerprint("text", secret)
    if isinstance(secret, TlsKey):
        return fingerprint("text", secret.key.encode())
    if isinstance(secret, Token):
        return fingerprint("text", secret.token.encode())
    raise TypeError("legacy_text takes a key, a TLS key or a token, as the client returned it")
