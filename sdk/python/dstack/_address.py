"""Where the guest agent is, and what to do when it is not there."""

import os
import re
import shlex
from contextlib import suppress

#: Where a container mounts a volume with the socket. The folder is there before the agent is, and outlasts it.
_VOLUMES = ("/run/dstack", "/var/run/dstack")
#: Those of an OS image, then those in a volume. The first one that exists is used.
SOCKETS = ("/var/run/dstack.sock", "/run/dstack.sock", *(f"{folder}/dstack.sock" for folder in _VOLUMES))

USE_SOCKET = "Use the path of dstack.sock: /var/run/dstack.sock, or the one that `dstack dev` prints"

_LOAD_ENV = "when it is ready, load the env file that it prints in this shell"
_MOUNT = (
    'mount it into the container (in the Compose file, volumes: ["dstack:/run/dstack:ro"] beside a service '
    'dstack-agent, or else ["/var/run/dstack.sock:/var/run/dstack.sock"])'
)
_AGENT_IS_AWAY = (
    "the guest agent of this volume is not running. "
    "Read the log of the service dstack-agent, and check that it mounts the same volume"
)


def agent_address(endpoint: str | None) -> str:
    """An http(s) URL or the path of a unix socket: the one given, else that of the environment, else the usual one."""
    given = endpoint or os.environ.get("DSTACK_SIMULATOR_ENDPOINT")
    if not given:
        return next(filter(os.path.exists, SOCKETS), None) or next(filter(is_in_volume, SOCKETS), SOCKETS[0])
    return given.removeprefix("unix:")


def is_url(address: str) -> bool:
    return address.startswith(("http://", "https://"))


def is_in_volume(path: str) -> bool:
    folder = os.path.dirname(path)
    return folder in _VOLUMES and os.path.exists(folder)


def is_awaited(address: str, cause: BaseException | None) -> bool:
    """Whether a connection failed because an agent has yet to listen in its volume. Nothing was sent then."""
    is_gone = isinstance(cause, (FileNotFoundError, ConnectionRefusedError))
    return is_gone and is_in_volume(address) and not os.path.isdir(address)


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
    gone = f"{'no socket' if isinstance(cause, FileNotFoundError) else 'nothing listens'} at {address}"
    if is_awaited(address, cause):
        return f"{gone}: {_AGENT_IS_AWAY}"
    environment = _development_environment(address)
    if environment is not None and isinstance(cause, (FileNotFoundError, ConnectionRefusedError)):
        last_time = f"(last time: `. {shlex.quote(environment)}`)"
        return f"{gone}: start `dstack dev` if it has stopped, and {_LOAD_ENV} {last_time}"
    if isinstance(cause, FileNotFoundError):
        otherwise = (
            f". Without a TEE, start `dstack dev`, and {_LOAD_ENV} (without --onboard or --dir: `. ~/.dstack-dev/env`)"
            if address in SOCKETS
            else f", or correct the path. {USE_SOCKET}"
        )
        return f"{gone}: {_MOUNT}{otherwise}"
    if isinstance(cause, PermissionError):
        return f"no permission to use the socket {address}: run as a user who may write to it"
    if os.path.isdir(address):
        return f"{address} is a directory: {_explain_folder(address)}"
    if isinstance(cause, ConnectionRefusedError):
        return (
            f"{gone}: the guest agent is not running, "
            "or it was restarted after this container started; then restart the container"
        )
    return f"the guest agent at {address} broke the connection: {cause}"
