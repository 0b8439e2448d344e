"""Gets a key from the agent, then from the KMS. Arguments: the agent's socket, host:port of the KMS."""

import sys

import grpc
from dstack.guestagent.v1.guest_agent_pb2 import GetKeyArgs, GetTlsKeyArgs
from dstack.guestagent.v1.guest_agent_pb2_grpc import GuestAgentStub
from dstack.kms.v1.kms_pb2 import GetKeyRequest
from dstack.kms.v1.kms_pb2_grpc import KMSStub

socket, kms_address = sys.argv[1:]

with grpc.insecure_channel(f"unix:{socket}") as channel:
    agent = GuestAgentStub(channel)
    from_agent = agent.GetKey(GetKeyArgs(path="my-api-key"), timeout=30).key
    # This key can fetch every key of the application: keep it in memory.
    wanted = GetTlsKeyArgs(subject="client", usage_ra_tls=True, usage_client_auth=True)
    identity = agent.GetTlsKey(wanted, timeout=30)

# Only the KMS verifies under this CA. The root of the chain also certifies applications.
if not identity.kms_server_ca:
    sys.exit("the agent has no server CA of the KMS")
credentials = grpc.ssl_channel_credentials(
    root_certificates=identity.kms_server_ca.encode(),
    private_key=identity.key.encode(),
    certificate_chain="".join(identity.certificate_chain).encode(),
)
with grpc.secure_channel(kms_address, credentials) as channel:
    from_kms = KMSStub(channel).GetKey(GetKeyRequest(name="my-api-key"), timeout=30).key

print(f"{len(from_agent)} bytes, the same from the KMS: {from_agent == from_kms}")
