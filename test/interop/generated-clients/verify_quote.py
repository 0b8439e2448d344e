"""Gets a quote and two verdicts on it, through the packages that openapi-python-client has generated."""

import base64
import json
import sys

import agent
import httpx
from agent.api.plain_ur_ls import quote
from agent.models import QuoteEncoding
from verifier.api.dstack_verifier_v_1_verifier import prpc_verify
from verifier.models import VerifierV1VerifyRequest

import verifier

socket, verifier_url = sys.argv[1:]
client = agent.Client("http://localhost", httpx_args={"transport": httpx.HTTPTransport(uds=socket)})
answer = quote.sync(client=client, encoding=QuoteEncoding.BASE64, report_data="1234")
# The Verifier recognises either encoding, so it gets the bytes that the schema promises.
decoded = base64.b64decode(answer.quote, validate=True)
evidence = json.dumps({"quote": decoded.hex(), "event_log": answer.event_log, "vm_config": answer.vm_config})

accept = ["simulated", "any-application", "any-os-image", "unpinned-kms"]
for report_data in ("1234", "5678"):
    request = VerifierV1VerifyRequest(evidence_text=evidence, report_data=report_data, accept=accept)
    verdict = prpc_verify.sync(client=verifier.Client(verifier_url, httpx_args={"trust_env": False}), body=request)
    print(f"{verdict.accepted} {verdict.code}".strip())
