"""Serves one application by gRPC over mutual TLS, and keeps calling another. docker-compose.yaml has its variables."""

import hmac
import logging
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import grpc
from cryptography import x509
from dstack.guestagent.v1.guest_agent_pb2 import GetKeyArgs
from dstack.guestagent.v1.guest_agent_pb2_grpc import GuestAgentStub
from stamp_pb2 import StampRequest, StampResponse
from stamp_pb2_grpc import StamperStub, add_StamperServicer_to_server

logging.basicConfig(stream=sys.stdout, format="%(message)s")
log = logging.getLogger("orders")
log.setLevel(logging.INFO)

socket = os.environ.get("DSTACK_SIMULATOR_ENDPOINT", "/run/dstack/dstack.sock")
files = Path(os.environ.get("SVID_DIRECTORY", "/run/svid"))

# After a reboot, this container may start before the agent's. The agent writes svid.pem last.
while not (files / "svid.pem").exists():
    time.sleep(0.5)
with grpc.insecure_channel(f"unix:{socket}") as agent:
    key = GuestAgentStub(agent).GetKey(GetKeyArgs(path="stamp"), timeout=30, wait_for_ready=True).key

extensions = x509.load_pem_x509_certificate((files / "svid.pem").read_bytes()).extensions
[own] = extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(
    x509.UniformResourceIdentifier
)
domain = urlsplit(own).netloc
allowed_caller = f"spiffe://{domain}/app/{os.environ['CALLER_APP_ID']}"
peer_name = f"{os.environ['PEER_APP_ID']}.app.{domain}"


def identity() -> tuple[bytes, bytes, bytes]:
    """The newest CAs, private key and certificate. One file has the last two, so they always match."""
    key_and_certificate = (files / "svid_key.pem").read_bytes()
    return (files / "bundle.pem").read_bytes(), key_and_certificate, key_and_certificate


def require_caller(context: grpc.ServicerContext) -> None:
    """Call this first in every method: the handshake admits every application of the KMS."""
    caller = context.auth_context().get("peer_spiffe_id", [b""])[0].decode()
    if caller != allowed_caller:
        log.info("refused %s", caller)
        context.abort(grpc.StatusCode.PERMISSION_DENIED, f"{caller} is another application")


class Stamper:
    def Stamp(self, request: StampRequest, context: grpc.ServicerContext) -> StampResponse:
        require_caller(context)
        return StampResponse(stamp=hmac.digest(key, request.text.encode(), "sha256"))


def server_certificate() -> grpc.ServerCertificateConfiguration:
    cas, private_key, certificate = identity()
    return grpc.ssl_server_certificate_configuration([(private_key, certificate)], cas)


def call_until_renewal() -> None:
    """A channel keeps its first certificate, so each renewal needs a new one."""
    current = identity()
    # The check of this host name identifies the server's application, whatever its address is.
    name = [("grpc.ssl_target_name_override", peer_name)]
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
