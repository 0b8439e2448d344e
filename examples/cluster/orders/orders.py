"""Serves one other application by gRPC over mutual TLS, and keeps calling it. docker-compose.yaml has its variables."""

import hmac
import logging
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from cryptography.hazmat.primitives import serialization
from dstack.guestagent.v1.guest_agent_pb2 import GetKeyArgs
from dstack.guestagent.v1.guest_agent_pb2_grpc import GuestAgentStub
from spiffe import X509Source
from stamp_pb2 import StampRequest, StampResponse
from stamp_pb2_grpc import StamperStub, add_StamperServicer_to_server

logging.basicConfig(stream=sys.stdout, format="%(message)s")
log = logging.getLogger("orders")
log.setLevel(logging.INFO)

# The source follows the agent's renewals.
source = X509Source(timeout_in_seconds=60)
with grpc.insecure_channel(os.environ["SPIFFE_ENDPOINT_SOCKET"]) as agent:
    key = GuestAgentStub(agent).GetKey(GetKeyArgs(path="stamp"), timeout=30).key

own = source.get_x509_context().default_svid.spiffe_id
domain = own.trust_domain
peer = os.environ["PEER_APP_ID"]


def identity() -> tuple[bytes, bytes, bytes]:
    """The newest CAs, private key and certificate."""
    newest, pem = source.get_x509_context(), serialization.Encoding.PEM
    svid, bundle = newest.default_svid, newest.x509_bundle_set.get_bundle_for_trust_domain(domain)
    return (
        b"".join(ca.public_bytes(pem) for ca in bundle.x509_authorities),
        svid.private_key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
        svid.leaf.public_bytes(pem),
    )


def require_peer(context: grpc.ServicerContext) -> None:
    """Call this first in every method: the handshake admits every application of the KMS."""
    caller = context.auth_context().get("peer_spiffe_id", [b""])[0].decode()
    if caller != f"spiffe://{domain}/app/{peer}":
        log.info("refused %s", caller)
        context.abort(grpc.StatusCode.PERMISSION_DENIED, f"{caller} is another application")


class Stamper:
    def Stamp(self, request: StampRequest, context: grpc.ServicerContext) -> StampResponse:
        require_peer(context)
        return StampResponse(stamp=hmac.digest(key, request.text.encode(), "sha256"))


def server_certificate() -> grpc.ServerCertificateConfiguration:
    cas, private_key, certificate = identity()
    return grpc.ssl_server_certificate_configuration([(private_key, certificate)], cas)


def call_until_renewal() -> None:
    """A channel keeps its first certificate, so each renewal needs a new one."""
    current = identity()
    # The check of this host name identifies the server's application, whatever its address is.
    name = [("grpc.ssl_target_name_override", f"{peer}.app.{domain}")]
    with grpc.secure_channel(os.environ["PEER_ADDRESS"], grpc.ssl_channel_credentials(*current), name) as channel:
        while identity() == current:
            try:
                response = StamperStub(channel).Stamp(StampRequest(text="order 1"), timeout=10)
                log.info("got the stamp %s", response.stamp.hex())
            except grpc.RpcError as error:
                log.info("failed: %s %s", error.code().name, error.details())
            time.sleep(0.25)


# Only a handshake checks a certificate, so no connection may last for ever.
ages = [("grpc.max_connection_age_ms", 5_000), ("grpc.max_connection_age_grace_ms", 60_000)]
server = grpc.server(ThreadPoolExecutor(), options=ages)
add_StamperServicer_to_server(Stamper(), server)
server.add_secure_port(
    os.environ["LISTEN_ADDRESS"],
    grpc.dynamic_ssl_server_credentials(server_certificate(), server_certificate, require_client_authentication=True),
)
server.start()
log.info("serves as %s", own)

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
try:
    while True:
        call_until_renewal()
finally:
    server.stop(grace=10).wait()
    source.close()
