"""Finds the key in a certificate file."""

import base64
import binascii
import hashlib
import re
from typing import NamedTuple

BOOLEAN, SEQUENCE, VERSION, EXTENSIONS = 0x01, 0x30, 0xA0, 0xA3
BASIC_CONSTRAINTS, SUBJECT_ALT_NAME = bytes.fromhex("0603551d13"), bytes.fromhex("0603551d11")
#: The serial number, the algorithm, the issuer, the validity and the subject come first.
SPKI_PLACE = 5
LONG_FORM = 0x80
MAX_LENGTH_BYTES = 3
MAX_ELEMENTS = 256


class Element(NamedTuple):
    tag: int
    whole: bytes
    content: bytes


NOTHING = Element(0, b"", b"")


def certificate_key(file: bytes) -> bytes | None:
    """The SHA-256 of the SPKI of the first certificate, in PEM or DER.

    None without a whole certificate, and for that of a CA which has no subject alternative name.
    """
    certificate = _element_at(_first_certificate(file))
    fields = _elements_of(_first_of(certificate))
    if fields and fields[0].tag == VERSION:
        del fields[0]
    if certificate.tag != SEQUENCE or len(fields) <= SPKI_PLACE or fields[SPKI_PLACE].tag != SEQUENCE:
        return None
    extensions = next((field for field in fields if field.tag == EXTENSIONS), NOTHING)
    values = {parts[0].whole: parts[-1] for parts in map(_elements_of, _elements_of(_first_of(extensions))) if parts}
    flag = _first_of(_first_of(values.get(BASIC_CONSTRAINTS, NOTHING)))
    if flag.tag == BOOLEAN and any(flag.content) and SUBJECT_ALT_NAME not in values:
        return None
    return hashlib.sha256(fields[SPKI_PLACE].whole).digest()


def _first_certificate(file: bytes) -> bytes:
    # No text begins so. The DER of an attested certificate has the PEM of other certificates inside.
    if re.match(rb"\x30[\x81-\xff]", file):
        return file
    block = re.search(rb"-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----([^-]*)(-----END )?", file)
    try:
        return base64.b64decode(block[1]) if block and block[2] else b""
    except binascii.Error:
        return b""


def _element_at(data: bytes) -> Element:
    """The element at the start of the bytes, or ``NOTHING`` unless all of it is there."""
    if not data[1:] or data[1] == LONG_FORM or data[1] > LONG_FORM + MAX_LENGTH_BYTES:
        return NOTHING
    start = 2 + max(0, data[1] - LONG_FORM)
    end = start + (data[1] if data[1] < LONG_FORM else int.from_bytes(data[2:start], "big"))
    return NOTHING if end > len(data) else Element(data[0], data[:end], data[start:end])


def _elements_of(parent: Element) -> list[Element]:
    """Empty unless elements fill the content exactly."""
    elements: list[Element] = []
    rest = parent.content
    while rest:
        element = _element_at(rest)
        if element is NOTHING or len(elements) == MAX_ELEMENTS:
            return []
        elements.append(element)
        rest = rest[len(element.whole) :]
    return elements


def _first_of(parent: Element) -> Element:
    return next(iter(_elements_of(parent)), NOTHING)
