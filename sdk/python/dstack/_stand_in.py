"""What a conversion gives in place of a secret (docs/reference/sdk-secrets.md)."""

import hmac
import string
import warnings

_ALPHABET = string.digits + string.ascii_uppercase + string.ascii_lowercase
_warned: "set[str]" = set()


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
        f"a {name} was turned into text. That text is a digest, not the secret, and not the text of dstack-node 0.4. "
        f"Whoever sees it can read or forge what it protects. Use {remedy} where text is needed, and repr() in logs",
        stacklevel=4,
    )
    return stand_in("text", secret)


def warn_once(message: str, stacklevel: int) -> None:
    if message in _warned:
        return
    _warned.add(message)
    try:
        warnings.warn(message, RuntimeWarning, stacklevel=stacklevel)
    except RuntimeWarning as warning:
        # A released program that turns warnings into errors must still run.
        warnings.showwarning(warning, RuntimeWarning, __file__, 0)
