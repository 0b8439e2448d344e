"""How many site challenges may wait in one process."""

import ipaddress
import threading
from collections.abc import Callable

from ._error import DstackError

PLACES = 4096
#: Behind a proxy all callers have one address. So this share holds only once half of the places are taken.
SHARE = 8


class Places:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._taken = 0
        self._taken_by: dict[bytes, int] = {}

    def take(self, address: str) -> Callable[[object], None]:
        """Returns the function that gives the place back, to be called once."""
        network = _network_of(address)
        with self._lock:
            if self._taken >= PLACES or (self._taken >= PLACES // 2 and self._taken_by.get(network, 0) >= SHARE):
                raise DstackError("RESOURCE_EXHAUSTED", "too many challenges are waiting")
            self._count(network, 1)

        def give_back(_: object) -> None:
            with self._lock:
                self._count(network, -1)

        return give_back

    def _count(self, network: bytes, change: int) -> None:
        self._taken += change
        own = self._taken_by.pop(network, 0) + change
        if own:
            self._taken_by[network] = own


def _network_of(address: str) -> bytes:
    """One host has a whole /64 of IPv6. All that is no IP address counts as one."""
    try:
        parsed = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return b""
    return (getattr(parsed, "ipv4_mapped", None) or parsed).packed[:8]
