"""What a conversion gives in place of a secret (docs/reference/sdk-secrets.md)."""

import hmac
import string

from ._warnings import warn_once

_ALPHABET = string.digits + string.ascii_uppercase + string.ascii_lowercase


def digest(use: str, secret: bytes) -> bytes:
    """64 bytes. Applications may have encrypted data under them, so the formula never changes."""
    # The secret is the message, so no MAC that an application makes under it gives these bytes. No text has 0xff.
    return hmac.digest(b"\xffdstack stand-in " + use.encode(), secret, "sha512")


def stand_in(use: str, secret: bytes) -> str:
    """32 letters and digits: they fit a URL, bcrypt and AES, and a library that cuts them off keeps no constant."""
    return "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in digest(use, secret)[:32])


def as_text(secret: bytes, name: str, remedy: str) -> str:
    """For ``__str__``. Libraries call it on what they are given as a secret, and so does ``print``."""
    warn_once(
        f"str() of a {name} gives a digest, not the {name}. Use {remedy} to get it as text, and repr() to log it. "
        "Keep the digest private too: a library that calls str() uses it as its secret"
    )
    return stand_in("text", secret)
