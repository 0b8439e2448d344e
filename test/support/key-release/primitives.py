"""Section 1 of key-release.md, written from the standards. For tests only: nothing here takes constant time."""

import hashlib
import hmac
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

Point = tuple[int, int]


def u32(value: int) -> bytes:
    return value.to_bytes(4, "big")


def u64(value: int) -> bytes:
    return value.to_bytes(8, "big")


def u256(value: int) -> bytes:
    return value.to_bytes(32, "big")


def lp(value: bytes) -> bytes:
    return u32(len(value)) + value


def sha256(message: bytes) -> bytes:
    return hashlib.sha256(message).digest()


def mac(key: bytes, message: bytes) -> bytes:
    return hmac.digest(key, message, "sha256")


def hkdf(salt: bytes, key: bytes, info: bytes) -> bytes:
    """RFC 5869, for one block of output."""
    return mac(mac(salt, key), info + b"\x01")


def rotate(lane: int, bits: int) -> int:
    return (lane << bits | lane >> (64 - bits)) % 2**64


def keccak_permute(lanes: list[int]) -> list[int]:
    """Keccak-f[1600] of FIPS 202. The lane (x, y) is at x + 5y."""
    register = 1
    for _ in range(24):
        # theta
        parity = [lanes[x] ^ lanes[x + 5] ^ lanes[x + 10] ^ lanes[x + 15] ^ lanes[x + 20] for x in range(5)]
        effect = [parity[x - 1] ^ rotate(parity[(x + 1) % 5], 1) for x in range(5)]
        lanes = [lane ^ effect[i % 5] for i, lane in enumerate(lanes)]
        # rho and pi
        x, y, moving = 1, 0, lanes[1]
        for t in range(24):
            x, y = y, (2 * x + 3 * y) % 5
            moving, lanes[x + 5 * y] = lanes[x + 5 * y], rotate(moving, (t + 1) * (t + 2) // 2 % 64)
        # chi
        rows = [lanes[start : start + 5] for start in range(0, 25, 5)]
        lanes = [row[x] ^ (~row[(x + 1) % 5] & row[(x + 2) % 5]) for row in rows for x in range(5)]
        # iota
        for j in range(7):
            lanes[0] ^= (register & 1) << (2**j - 1)
            register = register << 1 ^ (register >> 7) * 0x171
    return lanes


def keccak(message: bytes) -> bytes:
    rate = 136
    padded = bytearray(message + b"\x01" + bytes(-(len(message) + 1) % rate))
    padded[-1] |= 0x80
    lanes = [0] * 25
    for start in range(0, len(padded), rate):
        block = padded[start : start + rate].ljust(200, b"\x00")
        lanes = keccak_permute([lanes[i] ^ int.from_bytes(block[8 * i : 8 * i + 8], "little") for i in range(25)])
    return b"".join(lane.to_bytes(8, "little") for lane in lanes[:4])


@dataclass(frozen=True)
class Curve:
    """A group of order n over the field of p elements."""

    p: int
    n: int
    base: Point

    def add(self, left: Point, right: Point) -> Point:
        raise NotImplementedError

    def scalar(self, key: bytes) -> int:
        value = int.from_bytes(key, "big")
        if len(key) != 32 or not 0 < value < self.n:
            raise ValueError("not a scalar of this curve")
        return value


@dataclass(frozen=True)
class Weierstrass(Curve):
    a: int

    def add(self, left: Point, right: Point) -> Point:
        """No sum in `multiply_base` is the point at infinity, so that point is left out."""
        (x1, y1), (x2, y2) = left, right
        rise, run = (3 * x1 * x1 + self.a, 2 * y1) if left == right else (y2 - y1, x2 - x1)
        slope = rise * pow(run, -1, self.p) % self.p
        x = (slope * slope - x1 - x2) % self.p
        return x, (slope * (x1 - x) - y1) % self.p


@dataclass(frozen=True)
class Edwards(Curve):
    d: int

    def add(self, left: Point, right: Point) -> Point:
        (x1, y1), (x2, y2) = left, right
        t = self.d * x1 * x2 * y1 * y2 % self.p
        x = (x1 * y2 + x2 * y1) * pow(1 + t, -1, self.p)
        y = (y1 * y2 + x1 * x2) * pow(1 - t, -1, self.p)
        return x % self.p, y % self.p


SECP256K1 = Weierstrass(
    p=2**256 - 2**32 - 977,
    n=0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141,
    base=(
        0x79BE667EF9DCBBAC55A06295CE870B07029BFCDB2DCE28D959F2815B16F81798,
        0x483ADA7726A3C4655DA4FBFC0E1108A8FD17B448A68554199C47D08FFB10D4B8,
    ),
    a=0,
)
P256 = Weierstrass(
    p=2**256 - 2**224 + 2**192 + 2**96 - 1,
    n=0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551,
    base=(
        0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
        0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
    ),
    a=-3,
)
ED25519 = Edwards(
    p=2**255 - 19,
    n=2**252 + 27742317777372353535851937790883648493,
    base=(
        0x216936D3CD6E53FEC0A4E231FDD6DC5C692CC7609525A7B2C9562D608F25D51A,
        0x6666666666666666666666666666666666666666666666666666666666666658,
    ),
    d=-121665 * pow(121666, -1, 2**255 - 19),
)


@cache
def doublings(curve: Curve) -> list[Point]:
    points = [curve.base]
    for _ in range(255):
        points.append(curve.add(points[-1], points[-1]))
    return points


@cache
def multiply_base(curve: Curve, factor: int) -> Point:
    total, *terms = (term for bit, term in enumerate(doublings(curve)) if factor >> bit & 1)
    for term in terms:
        total = curve.add(total, term)
    return total


def pub(key: bytes) -> bytes:
    x, y = multiply_base(SECP256K1, SECP256K1.scalar(key))
    return bytes([2 + y % 2]) + u256(x)


def point(key: bytes) -> bytes:
    x, y = multiply_base(P256, P256.scalar(key))
    return b"\x04" + u256(x) + u256(y)


def spki(key: bytes) -> bytes:
    return bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d030107034200") + point(key)


def pkcs8(key: bytes) -> bytes:
    head = bytes.fromhex("308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b0201010420")
    return head + key + bytes.fromhex("a144034200") + point(key)


def der_contents(der: bytes) -> Iterator[bytes]:
    """The content of each element in a row of DER elements."""
    while der:
        start, length = 2, der[1]
        if length > 0x80:
            start += length - 0x80
            length = int.from_bytes(der[2:start], "big")
        yield der[start : start + length]
        der = der[start + length :]


def scalar_of_pkcs8(der: bytes) -> bytes:
    """Opens PrivateKeyInfo (RFC 5208), and then ECPrivateKey (RFC 5915)."""
    _version, _algorithm, private_key, *_ = der_contents(next(der_contents(der)))
    _version, scalar, *_ = der_contents(next(der_contents(private_key)))
    return scalar


def nonces(key: bytes, digest: bytes) -> Iterator[int]:
    """RFC 6979, section 3.2, except that the digest is not reduced."""
    v, k = b"\x01" * 32, bytes(32)
    for separator in (b"\x00", b"\x01"):
        k = mac(k, v + separator + key + digest)
        v = mac(k, v)
    while True:
        v = mac(k, v)
        yield int.from_bytes(v, "big")
        k = mac(k, v + b"\x00")
        v = mac(k, v)


def recoverable_ecdsa(key: bytes, digest: bytes) -> bytes:
    if len(digest) != 32:
        raise ValueError("a digest has 32 bytes")
    n, z = SECP256K1.n, int.from_bytes(digest, "big")
    nonce = next(candidate for candidate in nonces(key, digest) if 0 < candidate < n)
    x, y = multiply_base(SECP256K1, nonce)
    s = (z + x * SECP256K1.scalar(key)) * pow(nonce, -1, n) % n
    high = s > n // 2
    return u256(x % n) + u256(n - s if high else s) + bytes([y % 2 ^ high])


def ecdsa(key: bytes, digest: bytes) -> bytes:
    return recoverable_ecdsa(key, digest)[:64]


def sign(key: bytes, message: bytes) -> bytes:
    return recoverable_ecdsa(key, keccak(message))


def clamp(key: bytes) -> int:
    return int.from_bytes(key, "little") & (2**254 - 8) | 2**254


def xpub(key: bytes) -> bytes:
    """Multiplies on the Edwards curve, and maps the point as in RFC 7748, section 4.1."""
    _, y = multiply_base(ED25519, clamp(key))
    return ((1 + y) * pow(1 - y, -1, ED25519.p) % ED25519.p).to_bytes(32, "little")


def ed25519_point(factor: int) -> bytes:
    x, y = multiply_base(ED25519, factor)
    return (y | (x % 2) << 255).to_bytes(32, "little")


def ed25519_public_key(seed: bytes) -> bytes:
    return ed25519_point(clamp(hashlib.sha512(seed).digest()[:32]))


def ed25519_sign(seed: bytes, message: bytes) -> bytes:
    """RFC 8032, section 5.1.6."""

    def hashed(data: bytes) -> int:
        return int.from_bytes(hashlib.sha512(data).digest(), "little") % ED25519.n

    expanded = hashlib.sha512(seed).digest()
    nonce = hashed(expanded[32:] + message)
    r = ed25519_point(nonce)
    s = nonce + hashed(r + ed25519_public_key(seed) + message) * clamp(expanded[:32])
    return r + (s % ED25519.n).to_bytes(32, "little")
