"""A service that knows the standard library and nothing of dstack.

Arguments: the directory of its PEM files, and the SPIFFE ID of the one client that it greets. It prints its port. For
each line "<port> <host name>" of its input it calls that server, and prints the outcome.
"""

import contextlib
import socket
import ssl
import sys
import threading

directory, allowed = sys.argv[1:]


def context(purpose: ssl.Purpose) -> ssl.SSLContext:
    made = ssl.create_default_context(purpose, cafile=f"{directory}/bundle.pem")
    assert made.verify_flags & ssl.VERIFY_X509_STRICT
    made.verify_mode = ssl.CERT_REQUIRED
    try:
        made.load_cert_chain(f"{directory}/svid_key.pem")
    except ssl.SSLError:
        # OpenSSL opens the file twice, and a renewal can fall in between.
        made.load_cert_chain(f"{directory}/svid_key.pem")
    return made


def serve(listener: socket.socket) -> None:
    while True:
        plain, _ = listener.accept()
        with contextlib.suppress(OSError), context(ssl.Purpose.CLIENT_AUTH).wrap_socket(plain, server_side=True) as tls:
            known = ("URI", allowed) in (tls.getpeercert() or {}).get("subjectAltName", ())
            tls.sendall(f"hello {allowed}\n".encode() if known else b"forbidden\n")


def call(port: str, name: str) -> str:
    try:
        plain = socket.create_connection(("127.0.0.1", int(port)))
        with context(ssl.Purpose.SERVER_AUTH).wrap_socket(plain, server_hostname=name) as tls:
            return tls.makefile().readline().strip()
    except OSError as error:
        return f"failed: {error}"


server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
threading.Thread(target=serve, args=(server,), daemon=True).start()
for line in sys.stdin:
    print(call(*line.split()), flush=True)
