"""TLS with default contexts, which are strict. Arguments: the agent's socket, the KMS's URL."""

import http.client
import json
import socket
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

agent_socket, kms_url = sys.argv[1:]


def context(name: str, purpose: ssl.Purpose, **usages: bool) -> ssl.SSLContext:
    agent = http.client.HTTPConnection("localhost")
    agent.sock = socket.socket(socket.AF_UNIX)
    agent.sock.connect(agent_socket)
    agent.request("POST", "/GetTlsKey", json.dumps({"subject": name, "alt_names": [name], **usages}))
    answer = json.load(agent.getresponse())
    Path(name).write_text(answer["key"] + "".join(answer["certificate_chain"]))
    made = ssl.create_default_context(purpose, cadata=answer["certificate_chain"][-1])
    assert made.verify_flags & ssl.VERIFY_X509_STRICT, "the default context is not strict"
    made.load_cert_chain(name)
    made.verify_mode = ssl.CERT_REQUIRED
    return made


client = context("client.example", ssl.Purpose.SERVER_AUTH, usage_client_auth=True, usage_ra_tls=True)
server = context("server.example", ssl.Purpose.CLIENT_AUTH, usage_server_auth=True)

kms = http.client.HTTPSConnection(urlsplit(kms_url).netloc, context=client)
kms.request("POST", "/prpc/GetKey?json", '{"name":"my-api-key"}')
print("KMS", kms.getresponse().status)

near, far = socket.socketpair()
with ThreadPoolExecutor() as pool:
    accepted = pool.submit(server.wrap_socket, far, server_side=True)
    with client.wrap_socket(near, server_hostname="server.example"):
        print("peer", (accepted.result().getpeercert() or {})["subjectAltName"][0][1])
