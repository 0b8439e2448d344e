"""The hashes of the statement of a site (spec/signed-data.md section 6)."""

import hashlib
from collections.abc import Sequence

MARK = b"dstack/1+site/1:"
LEAST_RANDOM_BYTES = 24


def is_site_challenge(challenge: bytes) -> bool:
    return len(challenge) >= len(MARK) + LEAST_RANDOM_BYTES and challenge.startswith(MARK)


class SiteStatement:
    """Of any keys and at least one challenge."""

    def __init__(self, keys: Sequence[bytes], challenges: Sequence[bytes]) -> None:
        self._keys = [key.hex() for key in keys]
        self._size = len(challenges)
        #: The Merkle tree of RFC 9162, from the leaves upwards and without the root.
        self._levels: list[list[str]] = []
        level = [_sha256(b"\0" + challenge) for challenge in challenges]
        while len(level) > 1:
            self._levels.append([node.hex() for node in level])
            level = [_parent(level[at : at + 2]) for at in range(0, len(level), 2)]
        self.content = _sha256(b"".join(keys)) + level[0]
        self.report_data = hashlib.sha512(b"dstack-site-v1:" + self.content).hexdigest()

    def site_of(self, index: int) -> dict[str, object]:
        """The member ``site`` of the response to that challenge."""
        siblings = ((nodes, (index >> height) ^ 1) for height, nodes in enumerate(self._levels))
        path = [nodes[at] for nodes, at in siblings if at < len(nodes)]
        return {"keys": self._keys, "size": self._size, "index": index, "path": path}


def _parent(children: list[bytes]) -> bytes:
    """A last node that has no sibling moves up unchanged."""
    return children[0] if len(children) == 1 else _sha256(b"\1" + b"".join(children))


def _sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()
