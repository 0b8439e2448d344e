"""Fetches and validates both kinds of SVID with py-spiffe. ../../libraries.ts describes arguments and output."""

import sys
from collections.abc import Callable
from pathlib import Path

from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError
from spiffe import JwtSource, JwtSvid, SpiffeId, WorkloadApiClient, X509Source
from spiffe.errors import PySpiffeError

peer_svid, foreign_svid, peer_token = (Path(name).read_bytes() for name in sys.argv[1:])
client = WorkloadApiClient()
certificates = X509Source()
tokens = JwtSource()
trust_domain = certificates.svid.spiffe_id.trust_domain


def show(name: str, validate: Callable[[], SpiffeId]) -> None:
    try:
        print(name, validate())
    except (PySpiffeError, VerificationError) as error:
        print(name, "refused:", " ".join(str(error).split()))


def verify(leaf: x509.Certificate) -> SpiffeId:
    """py-spiffe checks the fields of an SVID, and leaves its chain to other libraries."""
    store = Store(list(certificates.get_bundle_for_trust_domain(trust_domain).x509_authorities))
    names = PolicyBuilder().store(store).build_client_verifier().verify(leaf, []).subjects
    return SpiffeId(next(name.value for name in names if isinstance(name, x509.UniformResourceIdentifier)))


def validate(name: str, token: str, audience: str) -> None:
    bundle = tokens.get_bundle_for_trust_domain(trust_domain)
    show(f"{name}-local", lambda: JwtSvid.parse_and_validate(token, bundle, {audience}).spiffe_id)
    show(f"{name}-agent", lambda: client.validate_jwt_svid(token, audience).spiffe_id)


with client, certificates, tokens:
    show("own-x509", lambda: verify(certificates.svid.leaf))
    show("peer-x509", lambda: verify(x509.load_pem_x509_certificate(peer_svid)))
    show("foreign-x509", lambda: verify(x509.load_pem_x509_certificate(foreign_svid)))
    own = tokens.fetch_svid({"orders"}).token
    validate("own-jwt", own, "orders")
    validate("wrong-audience", own, "billing")
    validate("peer-jwt", peer_token.decode(), "sts.amazonaws.com")
