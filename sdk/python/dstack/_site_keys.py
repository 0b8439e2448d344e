"""The keys that a site names, from its certificate files (spec/signed-data.md section 6, "Making it")."""

import math
import os
import stat
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from ._certificate_key import certificate_key

MAX_KEYS = 32
REPLACED_SECONDS = 600
#: Folders below a named one. Caddy's volume needs four: caddy/certificates/<issuer>/<name>.
MAX_DEPTH = 4
#: Files and folders that are looked at below a named one.
MAX_ENTRIES = 1024
#: Only so much of a file is read.
MAX_FILE_BYTES = 256 * 1024

type Warn = Callable[[str], None]


class CertificateFile(NamedTuple):
    path: str
    key: bytes | None
    #: Seconds since the file was changed.
    age: float


class KnownKey(NamedTuple):
    #: None once the key is replaced.
    path: str | None
    #: The last time at which the file is known to have had it, on the monotonic clock.
    held_at: float


class SiteKeys:
    def __init__(self, named: Sequence[str]) -> None:
        self._named = named
        self._known: dict[bytes, KnownKey] = {}
        # A key that is replaced before the first challenge is known from this.
        self.read(lambda _: None)

    def read(self, warn: Warn) -> list[bytes]:
        """Reads the files now. It never fails, and must not run twice at once."""
        files: list[CertificateFile] = []
        for named in self._named:
            found = _search(named, warn)
            if not any(file.key for file in found):
                warn(f"{named} has no server's certificate that this process can read, so no key of it is attested yet")
            files += found
        now = time.monotonic()
        keys: dict[bytes, KnownKey] = {}
        for file in sorted(files, key=lambda each: each.age):
            if file.key is not None:
                keys.setdefault(file.key, KnownKey(file.path, now))
        if len(keys) > MAX_KEYS:
            warn(f"the certificates have more than {MAX_KEYS} keys, so only the newest are attested")
        # The last challenge may be days ago, so only the file tells when a key was replaced.
        changed_at: dict[str | None, float] = {file.path: now - file.age for file in files}
        held = [(max(held_at, changed_at.get(path, -math.inf)), key) for key, (path, held_at) in self._known.items()]
        for held_at, key in sorted(held, reverse=True):
            if now - held_at < REPLACED_SECONDS:
                keys.setdefault(key, KnownKey(None, held_at))
        self._known = dict(islice(keys.items(), MAX_KEYS))
        return list(self._known)


def _search(named: str, warn: Warn) -> list[CertificateFile]:
    """Follows symbolic links. Whatever is missing or cannot be read is passed over."""
    files = []
    entries = [(named, 0)]
    for path, depth in entries:
        with suppress(OSError):
            status = os.stat(path)
            if stat.S_ISREG(status.st_mode) and (depth == 0 or path.lower().endswith((".crt", ".pem"))):
                age = max(0, time.time() - status.st_ctime)
                files.append(CertificateFile(path, certificate_key(_start_of(path)), age))
            elif stat.S_ISDIR(status.st_mode) and depth <= MAX_DEPTH:
                with os.scandir(path) as folder:
                    entries.extend((each.path, depth + 1) for each in islice(folder, MAX_ENTRIES + 1 - len(entries)))
                    if next(folder, None):
                        warn(
                            f"{named} has more than {MAX_ENTRIES} files and folders, so not all are searched. "
                            "Name a smaller one"
                        )
    return files


def _start_of(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read(MAX_FILE_BYTES)
