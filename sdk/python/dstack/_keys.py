import base64
import re
from typing import List, Optional, Sequence


class DerivedKey(bytes):
    """The bytes of a derived key, with the fields and methods of the published dstack SDK."""

    #: Two signatures of 65 bytes, in hex: the application's key over purpose and public key, then the KMS root over the
    #: application's key. The second one is empty where no KMS gave the keys.
    signature_chain: List[str]
    #: With ``app_epoch``, it gives this key again after a rotation. If the agent did not tell them, the key lacks both
    #: attributes: in ``DstackClientV1``, None would ask for the current key.
    root_epoch: int
    app_epoch: int

    def __new__(cls, key: bytes, signature_chain: Sequence[str] = ()) -> "DerivedKey":
        self = super().__new__(cls, key)
        self.signature_chain = list(signature_chain)
        return self

    @property
    def key(self) -> str:
        """The same bytes, in hex."""
        return self.hex()

    def decode_key(self) -> bytes:
        return bytes(self)

    def decode_signature_chain(self) -> List[bytes]:
        return [bytes.fromhex(signature) for signature in self.signature_chain]

    def __repr__(self) -> str:
        """Without the key: logs and error reports contain what this returns."""
        return f"<{type(self).__name__}: {len(self)} bytes>"

    __str__ = __repr__


class DerivedKeyV1(DerivedKey):
    """A key of the v1 API, with its public key (hex) and the epochs it comes from."""

    public_key: str
    root_epoch: int
    app_epoch: int


class Token:
    """A short-lived OpenID Connect token (a JWT-SVID). ``print`` and logs do not show the JWT."""

    def __init__(self, token: str, spiffe_id: str, expires_at: int) -> None:
        #: The JWT. Whoever has it can act as this application at the audience.
        self.token = token
        #: The claim ``sub``: ``spiffe://<trust domain>/app/<application id>``.
        self.spiffe_id = spiffe_id
        #: The claim ``exp``, Unix seconds.
        self.expires_at = expires_at

    def __repr__(self) -> str:
        return f"<Token of {self.spiffe_id}, expires at {self.expires_at}>"


class TlsKey:
    """A private key and its certificates."""

    def __init__(self, key: str, certificate_chain: List[str]) -> None:
        #: P-256 private key, PKCS#8 PEM.
        self.key = key
        #: Certificates in PEM, leaf first, root last.
        self.certificate_chain = certificate_chain

    def as_uint8array(self, max_length: Optional[int] = None) -> bytes:
        """The private key as PKCS#8 DER, or its first ``max_length`` bytes."""
        return base64.b64decode(re.sub(r"-----[A-Z ]+-----|\s", "", self.key))[:max_length]
