"""Where the guest agent is, and what to do when it is not there."""

import os
import re
import shlex
from contextlib import suppress

#: Where the guest agent listens, depending on the version of the OS image. The first one that exists is used.
SOCKETS = ("/var/run/dstack.sock", "/run/dstack.sock", "/var/run/dstack/dstack.sock", "/run/dstack/dstack.sock")

USE_SOCKET = "Use the path of dstack.sock: /var/run/dstack.sock, or the one that `dstack dev` prints"

_LOAD_ENV = "when it is ready, load the env file that it prints in this shell"


def agent_address(endpoint: str | None) -> str:
    """An http(s) URL or the path of a unix socket: the one given, else that of the environment, else the usual one."""
    given = endpoint or os.environ.get("DSTACK_SIMULATOR_ENDPOINT")
    if not given:
        return next((path for path in SOCKETS if os.path.exists(path)), SOCKETS[0])
    return given.removeprefix("unix:")


def is_url(address: str) -> bool:
    return address.startswith(("http://", "https://"))


def _explain_folder(path: str) -> str:
    """Says what to do about a folder in place of the socket. One that is not empty may hold keys."""
    with suppress(OSError):
        if not os.listdir(path):
            return (
                "Docker makes one when a container starts before the socket exists. "
                "Remove it on the machine with rmdir, start the guest agent, then create the container again"
            )
    inside = os.path.join(path, "dstack.sock")
    socket = inside if os.path.exists(inside) else "the path of the guest agent's dstack.sock"
    return f"the endpoint must be the socket itself. Use {socket}"


def _development_environment(path: str) -> str | None:
    """The file that sets up a shell for the ``dstack dev`` whose socket this is; None for other sockets."""
    found = re.fullmatch(r"(.*?)/(?:agent|apps/[^/]+)/dstack\.sock", os.path.abspath(path), re.DOTALL)
    if found is None or os.path.isdir(path):
        return None
    file = f"{found[1]}/env"
    return file if found[1] == os.environ.get("DSTACK_DEV_DIR") or os.path.exists(file) else None


def explain_failure(address: str, cause: Exception) -> str:
    """Says what to do about a failed connection."""
    if is_url(address):
        return f"no guest agent at {address}: {cause}. {USE_SOCKET}"
    environment = _development_environment(address)
    if environment is not None and isinstance(cause, (FileNotFoundError, ConnectionRefusedError)):
        return (
            f"{'no socket' if isinstance(cause, FileNotFoundError) else 'nothing listens'} at {address}: start "
            f"`dstack dev` if it has stopped, and {_LOAD_ENV} (last time: `. {shlex.quote(environment)}`)"
        )
    if isinstance(cause, FileNotFoundError):
        otherwise = (
            f". Without a TEE, start `dstack dev`, and {_LOAD_ENV} (without --onboard or --dir: `. ~/.dstack-dev/env`)"
            if address in SOCKETS
            else f", or correct the path. {USE_SOCKET}"
        )
        return (
            f"no socket at {address}: mount it into the container "
            f'(in the Compose file, volumes: ["/var/run/dstack.sock:/var/run/dstack.sock"]){otherwise}'
        )
    if isinstance(cause, PermissionError):
        return f"no permission to use the socket {address}: run as a user who may write to it"
    if os.path.isdir(address):
        return f"{address} is a directory: {_explain_folder(address)}"
    if isinstance(cause, ConnectionRefusedError):
        return (
            f"nothing listens at {address}: the guest agent is not running, "
            "or it was restarted after this container started; then restart the container"
        )
    return f"the guest agent at {address} broke the connection: {cause}"
