"""The client in sdk/python, as installed from its wheel. Uses the standard library only.

INTEROP_SYSTEM names the JSON file that describes the system (test/interop/README.md); the argument is a file with the
documented snippet.
"""

import base64
import hashlib
import json
import os
import socket
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import distributions, requires
from pathlib import Path

from dstack import DstackClient, DstackClientV1, DstackError
from dstack._address import SOCKETS, explain_failure

from check import check, equal, raises, true
from own_secrets import secrets


def checks(system: dict, snippet: str) -> None:
    endpoint = {"DSTACK_SIMULATOR_ENDPOINT": system["agentSocket"]}
    with check("dstack-node: the documented snippet runs, and brings no other package"):
        shown = subprocess.run([sys.executable, snippet], env={**os.environ, **endpoint}, capture_output=True, text=True, check=True)
        equal(shown.stdout, system["expectedKey"])
        equal(requires("dstack-node") or [], [])
        equal({found.metadata["Name"] for found in distributions()} - {"pip", "setuptools"}, {"dstack-node"})
    client = DstackClient(system["agentSocket"])
    _keys(client, system)
    _evidence(client, system)
    _challenges(system)
    _certificates(client, system)
    _tokens(client, system)
    secrets(system["agentSocket"])
    _signs(client)
    _arguments(client)
    _v1(DstackClientV1(system["agentSocket"]), system)
    _failures(system)


def _keys(client: DstackClient, system: dict) -> None:
    with check("dstack-node get_key: bytes with the fields of dstack-sdk"):
        key = client.get_key(system["keyName"], "purpose")
        equal((key.hex(), key.key, key.decode_key()), (system["expectedKey"], system["expectedKey"], bytes(key)))
        equal([len(signature) for signature in key.decode_signature_chain()], [65, 65])
    with check("dstack-node get_key: an algorithm in place of the purpose is refused"):
        true("DstackClientV1" in str(raises(TypeError, lambda: client.get_key("wallet", "ed25519"))), "no advice")


def _evidence(client: DstackClient, system: dict) -> None:
    with check("dstack-node get_quote, attest, info, emit_event"):
        client.emit_event("own-python", "payload")
        challenge = os.urandom(64)
        quote, info = client.get_quote(challenge), client.info()
        equal(quote.report_data, challenge.hex())
        true(challenge in quote.decode_quote() and challenge in client.attest(challenge).decode_attestation(), "no challenge")
        tcb = info.tcb_info
        equal(list(quote.replay_rtmrs().values()), [tcb.rtmr0, tcb.rtmr1, tcb.rtmr2, tcb.rtmr3])
        equal((info.app_id, info.compose_hash), (system["appId"], hashlib.sha256(tcb.app_compose.encode()).hexdigest()))
        equal((tcb.event_log[-1].event, tcb.event_log[-1].event_payload), ("own-python", b"payload".hex()))
    with check("dstack-node version, gpu_info, is_reachable"):
        true(client.version().version != "", "no version")
        equal((client.gpu_info().attestation, client.is_reachable()), ("", True))


def _challenges(system: dict) -> None:
    challenge = b"dstack/1" + os.urandom(24)
    tagged = hashlib.sha512(b"dstack-challenge:" + challenge).digest()
    # The v1 API answers in MessagePack, where bytes are a list of numbers.
    listed = b"".join(bytes([byte] if byte < 0x80 else [0xCC, byte]) for byte in tagged)
    with check("dstack-node answer_challenge: evidence over the tagged hash, as JSON"):
        for client, data in ((DstackClient(system["agentSocket"]), tagged), (DstackClientV1(system["agentSocket"]), listed)):
            for given in (challenge, challenge.hex(), f"0x{challenge.hex().upper()}"):
                answer = json.loads(json.dumps(client.answer_challenge(given)))
                equal(list(answer), ["attestation"])
                true(data.hex() in answer["attestation"], "other data")
    with check("dstack-node answer_challenge: a caller's mistake is no outage"):
        absent = DstackClient("/nowhere")
        for given in (None, "", "0x", "abc", "xy", "ab\n", "ab cd", "00" * 65, b"", bytes(65), ["ab"], 12):
            equal(raises(DstackError, lambda: absent.answer_challenge(given)).code, "INVALID_CHALLENGE")
        for _ in range(6):
            equal(raises(DstackError, lambda: absent.answer_challenge("00" * 64)).code, "UNREACHABLE")
    with check("dstack-node answer_challenge: four at a time"), tempfile.TemporaryDirectory() as directory:
        with socket.socket(socket.AF_UNIX) as slow, ThreadPoolExecutor(4) as pool:
            slow.bind(f"{directory}/agent.sock")
            slow.listen()
            calls = [pool.submit(DstackClient(slow.getsockname()).answer_challenge, "ab") for _ in range(4)]
            waiting = [slow.accept()[0] for _ in calls]
            equal(raises(DstackError, lambda: absent.answer_challenge("ab")).code, "RESOURCE_EXHAUSTED")
            slow.close()
            for connection in waiting:
                connection.close()


def _certificates(client: DstackClient, system: dict) -> None:
    with check("dstack-node get_tls_key"):
        tls = client.get_tls_key("own", ["own.example"], usage_ra_tls=True, not_after=2_000_000_000)
        equal(tls.certificate_chain[-1].split(), Path(system["kmsCa"]).read_text().split())
        equal(tls.as_uint8array()[0], 0x30)


def _tokens(client: DstackClient, system: dict) -> None:
    with check("dstack-node get_token: a JWT of this application"):
        issued = client.get_token("vault")
        claims = json.loads(base64.urlsafe_b64decode(issued.token.split(".")[1] + "=="))
        equal((claims["aud"], claims["sub"], claims["exp"]), (["vault"], issued.spiffe_id, issued.expires_at))
        true(issued.spiffe_id.endswith(f"/app/{system['appId']}"), "another application")
        equal(raises(DstackError, lambda: client.get_token("")).code, "INVALID_ARGUMENT")


def _signs(client: DstackClient) -> None:
    with check("dstack-node sign and verify"):
        signed = client.sign("secp256k1", "message")
        equal(client.verify("secp256k1", "message", signed.signature, signed.public_key).valid, True)
        forged = ("secp256k1", "other", signed.decode_signature(), signed.decode_public_key())
        equal(raises(DstackError, lambda: client.verify(*forged)).code, "INVALID_SIGNATURE")


def _arguments(client: DstackClient) -> None:
    with check("dstack-node: a number is not taken for that many zeros"):
        for method in (client.get_quote, client.attest):
            true("report_data must be" in str(raises(TypeError, lambda: method(5))), "no name")
    with check("dstack-node get_key: takes the epochs that it returns"):
        key = client.get_key("db")
        equal(client.get_key("db", root_epoch=key.root_epoch, app_epoch=key.app_epoch), key)
        empty = client.get_key("")
        equal(client.get_key("", root_epoch=empty.root_epoch, app_epoch=empty.app_epoch), empty)
        equal(raises(DstackError, lambda: client.get_key("db", root_epoch=1)).code, "INVALID_ARGUMENT")
    with check("dstack-node get_key: a missing epoch is not the current one"):
        for epochs in ({"root_epoch": None}, {"root_epoch": 0, "app_epoch": None}, {"app_epoch": False}):
            true("must be int" in str(raises(TypeError, lambda: client.get_key("db", **epochs))), "another error")


def _v1(client: DstackClientV1, system: dict) -> None:
    with check("dstack-node DstackClientV1.get_key: other keys than those of the frozen API"):
        key = client.get_key(system["keyName"], "ed25519")
        true(key.hex() != system["expectedKey"], "the same key")
        equal((len(key), len(key.public_key), key.root_epoch, key.app_epoch), (32, 64, 0, 0))
    with check("dstack-node DstackClientV1: issue_cert, attest, info, version"):
        equal(len(client.issue_cert("own", usage_ra_tls=True).certificate_chain), 3)
        evidence = client.attest(b"challenge", include_boottime_gpu_evidence=True)
        true(b"challenge" in evidence.decode_attestation(), "no challenge")
        equal((evidence.boottime_gpu_evidence, client.info().app_id), ([], system["appId"]))
        true(client.version().version != "", "no version")


def _failures(system: dict) -> None:
    with check("dstack-node: errors say what to do"):
        refusal = raises(DstackError, lambda: DstackClient(system["agentSocket"]).get_quote(bytes(65)))
        equal((refusal.code, str(refusal)), ("INVALID_ARGUMENT", "Report data is too long"))
        missing = raises(DstackError, lambda: DstackClient("/nowhere").get_key("a"))
        true("mount it into the container" in str(missing) and missing.code == "UNREACHABLE", str(missing))
        said = explain_failure(SOCKETS[0], FileNotFoundError())
        true(said.endswith("(without --onboard or --dir: `. ~/.dstack-dev/env`)"), said)
    with check("dstack-node: a wrong or earlier socket is named as such"):
        for kind in (DstackClient, DstackClientV1):
            said = str(raises(DstackError, kind(system["tappdSocket"]).info))
            true("is not the guest agent's socket" in said, said)
        said = str(raises(DstackError, DstackClient(f"{system['directory']}/apps/gone/dstack.sock").info))
        true("start `dstack dev`" in said and f"{system['directory']}/env" in said, said)
    with check("dstack-node: a key's name is its path"):
        client = DstackClient(system["agentSocket"])
        equal(client.get_key(name="a"), client.get_key("a"))
        raises(TypeError, lambda: client.get_key("a", name="b"))
    with check("dstack-node: only an empty folder is to be removed"), tempfile.TemporaryDirectory() as directory:
        for name, advice in (("", "with rmdir"), (".keys", "Use the path"), ("dstack.sock", f"Use {directory}/dstack.sock")):
            Path(directory, name).touch()
            said = str(raises(DstackError, lambda: DstackClient(directory).get_key("a")))
            true(advice in said and ("Remove" in said) == (name == ""), said)
    with check("dstack-node: a silent agent ends in a timeout"), tempfile.TemporaryDirectory() as directory:
        with socket.socket(socket.AF_UNIX) as silent:
            silent.bind(f"{directory}/agent.sock")
            silent.listen()
            client = DstackClient(f"{directory}/agent.sock", timeout=0.1)
            equal(raises(DstackError, lambda: client.get_key("a")).code, "TIMEOUT")


checks(json.loads(Path(os.environ["INTEROP_SYSTEM"]).read_text()), sys.argv[1])
