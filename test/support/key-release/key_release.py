"""Sections 2 to 4, 5.4 and 7.1 of key-release.md, written from that page alone. Change it from the page, never from src/.

    key_release.py vectors PAGE    checks every vector of section 8
    key_release.py expect          reads a question on stdin, and prints the values that the page prescribes

A question is JSON, with bytes in hex. It has `cert_dir` or `keyring_dir`, `app_id`, `instance_id` and `requests`.
A request has `method` (see `answer`), `root_epoch`, `app_epoch` and the method's own fields.
The output has `roots`, by epoch, and `answers`, in the order of the requests.
"""

import base64
import configparser
import json
import re
import sys
import textwrap
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from primitives import (
    ecdsa,
    ed25519_public_key,
    ed25519_sign,
    hkdf,
    keccak,
    lp,
    mac,
    pkcs8,
    pub,
    scalar_of_pkcs8,
    sha256,
    sign,
    spki,
    u32,
    u64,
    xpub,
)

Fields = dict[str, Any]

PEM_BEGIN = "-----BEGIN PRIVATE KEY-----"
PEM_END = "-----END PRIVATE KEY-----"
PUBLIC_KEY: dict[str, Callable[[bytes], bytes]] = {"secp256k1": pub, "ed25519": ed25519_public_key}


@dataclass(frozen=True)
class Root:
    """Section 2."""

    epoch: int
    ca: bytes
    k256: bytes


def read_roots(directory: Path, *, is_cert_dir: bool) -> list[Root]:
    epoch_file = directory / "root-epoch"
    newest = int(epoch_file.read_text("ascii")) if epoch_file.exists() else 0
    roots = []
    for epoch in range(newest + 1):
        folder = directory if is_cert_dir and epoch == newest else directory / "epochs" / str(epoch)
        body = (folder / "root-ca.key").read_text("ascii").split(PEM_BEGIN)[1].split(PEM_END)[0]
        roots.append(Root(epoch, scalar_of_pkcs8(base64.b64decode(body)), (folder / "root-k256.key").read_bytes()))
    return roots


def chain_hash(roots: list[Root]) -> bytes:
    digest = bytes(32)
    for root in roots:
        digest = keccak(digest + keccak(spki(root.ca)) + keccak(pub(root.k256)))
    return digest


def with_mark(k256: bytes) -> bytes:
    """Section 7.1."""
    return k256[:24] + sha256(b"dstack-root-after-leak-v1" + k256[:24])[-8:]


def own_keys(root: Root, current: Root, trust_domain: str, issuer: str) -> Fields:
    """Section 3.3."""
    identity_ca_key = hkdf(b"dstack-identity-v1", root.ca, b"ca")
    token_key = hkdf(b"dstack-identity-v1", root.ca, b"jwt")
    audit_key = hkdf(b"RATLS", root.k256, b"dstack-audit-checkpoint")
    identity_claim = b"dstack-identity-ca-v1:" + spki(identity_ca_key) + trust_domain.encode()
    return {
        "identity_ca_key": identity_ca_key,
        "token_key": token_key,
        "challenge_key": hkdf(b"dstack-identity-v1", root.ca, b"challenge"),
        "audit_key": audit_key,
        "audit_names_key": hkdf(b"RATLS", root.k256, b"dstack-audit-key-names"),
        "exchange_key": hkdf(b"dstack-epoch-exchange-v1", root.k256, b""),
        "leak_notice_key": hkdf(b"dstack-leak-notice-v1", root.k256, b""),
        "identity_ca_signature": sign(root.k256, identity_claim),
        "token_key_signature": sign(current.k256, b"dstack-identity-jwt-v1:" + spki(token_key) + issuer.encode()),
        "audit_key_signature": sign(root.k256, b"dstack-audit-key:" + pub(audit_key)),
    }


@dataclass(frozen=True)
class App:
    """Sections 3.1 and 3.2, for one root and one app epoch."""

    root: Root
    epoch: int
    app_id: bytes
    instance_id: bytes

    def __post_init__(self) -> None:
        if len(self.app_id) != 20 or len(self.instance_id) not in (0, 20):
            raise ValueError("an id has the wrong length")

    def info(self, label: bytes) -> bytes:
        return self.app_id + label + (b"app-epoch-v1:" + u32(self.epoch) if self.epoch else b"")

    def k256_key(self) -> bytes:
        return hkdf(b"RATLS", self.root.k256, self.info(b"app-key"))

    def disk_crypt_key(self) -> bytes:
        return sha256(pkcs8(hkdf(b"RATLS", self.root.ca, self.info(self.instance_id + b"app-disk-crypt-key"))))

    def env_crypt_key(self) -> bytes:
        return sha256(pkcs8(hkdf(b"RATLS", self.root.ca, self.info(b"env-encrypt-key"))))

    def sealed_env_key(self) -> bytes:
        return hkdf(b"dstack-sealed-env-v1", self.root.ca, self.info(b""))

    def app_ca_key(self) -> bytes:
        return hkdf(b"RATLS", self.root.ca, self.info(b"app-ca"))

    def named_key(self, name: str) -> bytes:
        return hkdf(b"RATLS", self.k256_key(), name.encode())

    def proof_key(self) -> bytes:
        return self.named_key("dstack/kms-proof-v1")

    def proof(self, report_data: bytes, end: int) -> bytes:
        """Section 5.4."""
        return u32(self.root.epoch) + u32(self.epoch) + u64(end) + mac(self.proof_key(), report_data + u64(end))

    def k256_signature(self) -> bytes:
        if self.epoch == 0:
            return sign(self.root.k256, b"dstack-kms-issued:" + self.app_id + pub(self.k256_key()))
        return sign(self.root.k256, b"dstack-kms-issued-v2:" + self.app_id + u32(self.epoch) + pub(self.k256_key()))

    def get_app_key(self) -> Fields:
        return {
            "k256_key": self.k256_key(),
            "disk_crypt_key": self.disk_crypt_key(),
            "env_crypt_key": self.env_crypt_key(),
            "sealed_env_key": self.sealed_env_key(),
            "k256_signature": self.k256_signature(),
        }

    def get_app_env_encrypt_pub_key(self, timestamp: int) -> Fields:
        if self.epoch != 0:
            raise ValueError("refused unless the app epoch is 0")
        head, public_key = b"dstack-env-encrypt-pubkey:" + self.app_id, xpub(self.env_crypt_key())
        return {
            "public_key": public_key,
            "signature": sign(self.root.k256, head + public_key),
            "signature_v1": sign(self.root.k256, head + u64(timestamp) + public_key),
        }

    def get_sealed_env_pub_key(self, timestamp: int) -> Fields:
        head = b"dstack-sealed-env-pubkey-v1:" + self.app_id + u32(self.root.epoch) + u32(self.epoch)
        public_key = xpub(self.sealed_env_key())
        return {"public_key": public_key, "signature": sign(self.root.k256, head + public_key + u64(timestamp))}


@dataclass(frozen=True)
class Agent:
    """Section 4."""

    k256_key: bytes
    k256_signature: bytes

    def chain(self, claim: bytes) -> list[bytes]:
        return [sign(self.k256_key, claim), self.k256_signature]

    def path_key(self, path: str) -> bytes:
        return hkdf(b"RATLS", self.k256_key, path.encode())

    def get_key_v0(self, path: str, purpose: str, algorithm: str) -> Fields:
        key = self.path_key(path)
        public_key = PUBLIC_KEY["secp256k1" if algorithm in ("", "k256") else algorithm](key)
        return {"key": key, "signature_chain": self.chain(f"{purpose}:{public_key.hex()}".encode())}

    def derive_k256_key(self, path: str, purpose: str, algorithm: str) -> Fields:
        return prefixed("k256_", self.get_key_v0(path, purpose, algorithm))

    def derive_key(self, path: str) -> Fields:
        lines = textwrap.wrap(base64.b64encode(pkcs8(self.path_key(path))).decode(), 64)
        return {"key": "\n".join([PEM_BEGIN, *lines, PEM_END, ""])}

    def sign_data(self, algorithm: str, data: bytes) -> Fields:
        prehashed = algorithm == "secp256k1_prehashed"
        curve = "secp256k1" if prehashed or algorithm == "k256" else algorithm
        derived = self.get_key_v0("vms", "signing", curve)
        if algorithm == "ed25519":
            signature = ed25519_sign(derived["key"], data)
        else:
            signature = ecdsa(derived["key"], data if prehashed else sha256(data))
        return {
            "signature": signature,
            "signature_chain": [signature, *derived["signature_chain"]],
            "public_key": PUBLIC_KEY[curve](derived["key"]),
        }

    def get_key_v1(self, domain: str, algorithm: str) -> Fields:
        subject = lp(algorithm.encode()) + lp(domain.encode())
        key = hkdf(b"dstack-guest-v1", self.k256_key, lp(b"dstack-guest-v1-key") + subject)
        public_key = PUBLIC_KEY[algorithm](key)
        claim = lp(b"dstack-guest-v1-key-claim") + subject + lp(public_key)
        return {"key": key, "public_key": public_key, "signature_chain": self.chain(claim)}


def prefixed(prefix: str, fields: Fields) -> Fields:
    return {prefix + name: value for name, value in fields.items()}


def answer(app: App, request: Fields) -> Fields:
    agent = Agent(app.k256_key(), app.k256_signature())
    path, purpose, algorithm = (request.get(name, "") for name in ("path", "purpose", "algorithm"))
    methods: dict[str, Callable[[], Fields]] = {
        "KMS.GetAppKey": app.get_app_key,
        "KMS.GetKey": lambda: {"key": app.named_key(request["name"])},
        "KMS.GetAppEnvEncryptPubKey": lambda: app.get_app_env_encrypt_pub_key(int(request["timestamp"])),
        "KMS.GetSealedEnvPubKey": lambda: app.get_sealed_env_pub_key(int(request["timestamp"])),
        "KMS.SignCert": lambda: {"app_ca": spki(app.app_ca_key()), "root_ca": spki(app.root.ca)},
        "GetKey": lambda: agent.get_key_v0(path, purpose, algorithm),
        "v0/GetKey": lambda: agent.get_key_v0(path, purpose, algorithm),
        "v1/GetKey": lambda: agent.get_key_v1(request["domain"], algorithm),
        "Tappd.DeriveK256Key": lambda: agent.derive_k256_key(path, purpose, algorithm),
        "Tappd.DeriveKey": lambda: agent.derive_key(path),
        "Sign": lambda: agent.sign_data(algorithm, bytes.fromhex(request["data"])),
    }
    return methods[request["method"]]()


def expect(question: Fields) -> Fields:
    keyring_dir = question.get("keyring_dir")
    roots = read_roots(Path(keyring_dir or question["cert_dir"]), is_cert_dir=not keyring_dir)
    ids = bytes.fromhex(question["app_id"]), bytes.fromhex(question["instance_id"])
    return {
        "roots": [
            {
                "ca_pubkey": spki(root.ca),
                "k256_pubkey": pub(root.k256),
                "chain_hash": chain_hash(roots[: root.epoch + 1]),
                "marked": root.k256 == with_mark(root.k256),
            }
            for root in roots
        ],
        "answers": [
            answer(App(roots[request["root_epoch"]], request["app_epoch"], *ids), request)
            for request in question["requests"]
        ],
    }


def app_vectors(app: App, inputs: dict[str, str]) -> Fields:
    timestamp = int(inputs["timestamp"])
    return {
        **app.get_app_key(),
        "disk_crypt_key.without_instance_id": replace(app, instance_id=b"").disk_crypt_key(),
        "app_ca_key": app.app_ca_key(),
        "named_key": app.named_key(inputs["name"]),
        **prefixed("GetSealedEnvPubKey.", app.get_sealed_env_pub_key(timestamp)),
        **prefixed("GetAppEnvEncryptPubKey.", {} if app.epoch else app.get_app_env_encrypt_pub_key(timestamp)),
    }


def agent_vectors(agent: Agent, algorithm: str, inputs: dict[str, str]) -> Fields:
    if algorithm == "secp256k1_prehashed":
        return {"Sign.signature": agent.sign_data(algorithm, bytes.fromhex(inputs["digest"]))["signature"]}
    v0 = agent.get_key_v0(inputs["path"], inputs["purpose"], algorithm)
    v1 = agent.get_key_v1(inputs["domain"], algorithm)
    return {
        "v0.key": v0["key"],
        "v0.chain": v0["signature_chain"][0],
        "Sign.signature": agent.sign_data(algorithm, inputs["data"].encode())["signature"],
        "v1.key": v1["key"],
        "v1.public_key": v1["public_key"],
        "v1.chain": v1["signature_chain"][0],
    }


def vectors_under(heading: str, roots: list[Root], inputs: dict[str, str]) -> Fields:
    first, *rest = heading.split(", ")
    root = roots[int(first.removeprefix("root "))]
    if not rest:
        return {
            "spki(ca)": spki(root.ca),
            "pub(k256)": pub(root.k256),
            "chain_hash": chain_hash(roots[: root.epoch + 1]),
            "marked_k256": with_mark(root.k256),
        }
    if rest == ["own keys"]:
        return own_keys(root, root, inputs["trust_domain"], inputs["issuer"])
    ids = bytes.fromhex(inputs["app_id"]), bytes.fromhex(inputs["instance_id"])
    app = App(root, int(rest[0].removeprefix("app ")), *ids)
    if len(rest) == 1:
        return app_vectors(app, inputs)
    if rest[1] == "proof":
        proof = app.proof(bytes.fromhex(inputs["report_data"]), int(inputs["end"]))
        return {"proof_key": app.proof_key(), "proof": proof}
    return agent_vectors(Agent(app.k256_key(), app.k256_signature()), rest[1].removeprefix("agent with "), inputs)


def check_vectors(page: str) -> Fields:
    """Section 8. A line that only one side has is wrong too. The parser puts names in lower case."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(page.split("```ini\n")[1].split("```")[0])
    sections = {heading: dict(parser[heading]) for heading in parser.sections()}
    inputs = {name: value.strip('"') for name, value in sections.pop("inputs").items()}
    roots: list[Root] = []
    checked, wrong = 0, []
    for heading, given in sections.items():
        if re.fullmatch(r"root \d+", heading):
            roots.append(Root(len(roots), bytes.fromhex(given.pop("ca")), bytes.fromhex(given.pop("k256"))))
        found = {name.lower(): value.hex() for name, value in vectors_under(heading, roots, inputs).items()}
        wrong += [f"[{heading}] {name}" for name in given | found if given.get(name) != found.get(name)]
        checked += len(given)
    return {"checked": checked, "wrong": wrong}


def main(arguments: list[str]) -> int:
    if len(arguments) == 2 and arguments[0] == "vectors":
        result = check_vectors(Path(arguments[1]).read_text("utf-8"))
    elif arguments == ["expect"]:
        result = expect(json.load(sys.stdin.buffer))
    else:
        sys.exit(__doc__)
    print(json.dumps(result, default=bytes.hex))
    return 1 if result.get("wrong") else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
