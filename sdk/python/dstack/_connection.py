"""Calls of the guest agent: JSON over HTTP, one connection each."""

import json
import socket
import time
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any, Dict, Mapping, Optional, Tuple
from urllib.parse import urlsplit

from ._address import USE_SOCKET, agent_address, explain_failure, is_url
from ._answer import Answer
from ._error import DstackError

#: Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long.
MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024
CHUNK = 64 * 1024


class AgentConnection:
    def __init__(self, endpoint: Optional[str], timeout: float) -> None:
        if endpoint and not isinstance(endpoint, str):
            raise TypeError(f"endpoint must be str, the path of a socket or a URL, not {type(endpoint).__name__}")
        self._endpoint = endpoint
        self._timeout = timeout

    def call(self, path: str, message: Mapping[str, Any], timeout: Optional[float] = None) -> Answer:
        """One call, such as ``/GetKey``. Fields that are ``None`` are not sent."""
        body = json.dumps({name: value for name, value in message.items() if value is not None})
        timeout = self._timeout if timeout is None else timeout
        try:
            status, text = _post(agent_address(self._endpoint), path, body, timeout)
        except DstackError as error:
            if not _is_repeatable(path, error):
                raise
            status, text = _post(agent_address(self._endpoint), path, body, timeout)
        try:
            fields = json.loads(text) if text else None
        except ValueError:
            if status == 404:
                raise DstackError("REFUSED", self._explain_404(path, timeout)) from None
            problem = f"the guest agent answered {path} with status {status} and no JSON"
            if status < 500:
                problem += f", so this may be another service. {USE_SOCKET}"
            raise DstackError("INVALID_ANSWER", problem) from None
        if status == 200:
            return Answer(path, fields)
        refusal: Dict[str, Any] = fields if isinstance(fields, dict) else {}
        said = {name: value for name, value in refusal.items() if isinstance(value, str)}
        problem = said.get("error", f"{path}: status {status}")
        raise DstackError(said.get("code", "REFUSED"), problem, said.get("kms_code") or None)

    def _explain_404(self, path: str, timeout: float) -> str:
        """On its socket, no agent answers 404 for a path without a version."""
        with suppress(DstackError):
            if not path.startswith("/v1/") or _post(agent_address(self._endpoint), "/Version", "{}", timeout)[0] == 404:
                return f"this address is not the guest agent's socket: it has no {path}. {USE_SOCKET}"
        return f"the guest agent is too old for this call: it has no {path}"


def _is_repeatable(path: str, error: DstackError) -> bool:
    """Whether the connection broke off: the agent was restarted, and the next one is there at once.

    An event is not repeated, since it may have been measured.
    """
    return path != "/EmitEvent" and isinstance(error.__cause__, (ConnectionResetError, BrokenPipeError))


def _post(address: str, path: str, body: str, timeout: float) -> Tuple[int, bytes]:
    deadline = time.monotonic() + timeout
    connection, prefix = _open(address, timeout)
    try:
        connection.request("POST", prefix + path, body.encode(), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = bytearray()
        while True:
            chunk = response.read1(CHUNK)
            if not chunk:
                return response.status, bytes(text)
            text += chunk
            if len(text) > MAX_ANSWER:
                raise DstackError("INVALID_ANSWER", f"the guest agent answered more than {MAX_ANSWER} bytes")
            if time.monotonic() > deadline:
                raise socket.timeout
    except socket.timeout:
        raise DstackError("TIMEOUT", f"the guest agent did not answer {path} in {timeout:g} s") from None
    except (OSError, HTTPException) as cause:
        raise DstackError("UNREACHABLE", explain_failure(address, cause)) from cause
    finally:
        connection.close()


def _open(address: str, timeout: float) -> Tuple[HTTPConnection, str]:
    """The connection, and what the path of each call begins with."""
    if not is_url(address):
        return _UnixConnection(address, timeout), ""
    url = urlsplit(address)
    kind = HTTPSConnection if url.scheme == "https" else HTTPConnection
    return kind(url.netloc, timeout=timeout), url.path.rstrip("/")


class _UnixConnection(HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)
