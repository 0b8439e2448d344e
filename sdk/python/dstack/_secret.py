"""The conversions of a secret (docs/reference/sdk-secrets.md)."""

import hmac
import string

_ALPHABET = string.digits + string.ascii_uppercase + string.ascii_lowercase


def digest(use: str, secret: bytes) -> bytes:
    """Gives 64 bytes. Applications may have encrypted data under them, so the formula never changes."""
    # The secret is the message, so no MAC that an application makes under it gives these bytes. No text has 0xff.
    return hmac.digest(b"\xffdstack stand-in " + use.encode(), secret, "sha512")


def fingerprint(use: str, secret: bytes) -> str:
    """Gives 32 letters and digits, which neither reveal the secret nor are the same for two secrets."""
    return "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in digest(use, secret)[:32])


def text_error(remedy: str) -> TypeError:
    """``print`` calls ``__str__`` for a log, and libraries call it for their secret, so no result suits both."""
    return TypeError(
        f"a secret does not turn into text by itself. Where you need the text, use {remedy}. For a log, use repr()"
    )
