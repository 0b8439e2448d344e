// The requests that the benchmark sends to the Verifier service.
import { randomBytes } from 'node:crypto';
import { create, toBinary } from '@bufbuild/protobuf';
import { VerifyRequestSchema } from '../gen/dstack/verifier/v1/verifier_pb.ts';
import type { Attestation } from '../src/attestation/evidence/attestation.ts';
import { formatEventLog } from '../src/attestation/event-log/tdx-event-json.ts';
import { encodeAttestation } from '../src/attestation/wire/decode.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../src/lib/crypto/report-data.ts';
import { hex } from '../src/lib/encoding/hex.ts';
import { KMS_ROOT, type Machine } from './users/hardware.ts';

/** The demands of a verdict on a machine's evidence. */
export function expectationsOf({ composeHash, osImageHash }: Machine) {
  return { composeHash, osImageHash, kmsRoots: { anyOf: [KMS_ROOT] }, accept: ['simulated'] };
}

type Expectations = ReturnType<typeof expectationsOf>;

export interface Way {
  readonly name: string;
  readonly path: string;
  readonly type: string;
  readonly body: (attestation: Attestation, challenge: string, expected: Expectations) => string | Uint8Array;
  /** A text that only a response has which accepts. */
  readonly accepted: string;
}

export const UPSTREAM_WAY: Way = {
  name: "upstream's POST /verify, an attestation",
  path: '/verify',
  type: 'application/json',
  body: (attestation) => JSON.stringify({ attestation: hex(encodeAttestation(attestation)) }),
  accepted: '{"is_valid":true,',
};

export const WAYS: readonly Way[] = [
  {
    name: 'Verify in protobuf',
    path: '/dstack.verifier.v1.Verifier/Verify',
    type: 'application/proto',
    body: (attestation, challenge, expected) =>
      toBinary(
        VerifyRequestSchema,
        create(VerifyRequestSchema, { evidence: encodeAttestation(attestation), challenge, ...expected }),
      ),
    // The first field, `accepted`, is true.
    accepted: '\x08\x01',
  },
  inJson("Verify of an SDK's response", (attestation) =>
    JSON.stringify({ attestation: hex(encodeAttestation(attestation)) }),
  ),
  inJson("Verify of the agent's response", agentResponse),
];

/** @param response the body of `/attestation` */
function inJson(name: string, response: (...given: Parameters<Way['body']>) => string): Way {
  return {
    name,
    path: '/prpc/Verify',
    type: 'application/json',
    body: (attestation, challenge, expected) =>
      JSON.stringify({
        evidence_text: response(attestation, challenge, expected),
        challenge,
        compose_hash: expected.composeHash,
        os_image_hash: expected.osImageHash,
        kms_roots: { any_of: expected.kmsRoots.anyOf },
        accept: expected.accept,
      }),
    accepted: '{"accepted":true,',
  };
}

/** The guest agent's own response repeats the evidence in three more fields. */
function agentResponse(attestation: Attestation, challenge: string, expected: Expectations): string {
  const { platform, stack } = attestation;
  if (platform.kind !== 'tdx') throw new Error('not TDX');
  return JSON.stringify({
    platform: 'dstack-tdx',
    quote: Buffer.from(platform.quote).toString('base64'),
    event_log: formatEventLog(platform.eventLog),
    vm_config: stack.config,
    challenge,
    report_data: hex(stack.reportData),
    hash_algorithm: 'sha512',
    attestation: hex(encodeAttestation(attestation)),
    app_id: expected.composeHash.slice(0, 40),
    compose_hash: expected.composeHash,
    instance_id: '10'.repeat(20),
    os_image_hash: expected.osImageHash,
    fresh: true,
    age_seconds: 0,
  });
}

/** Each has another challenge, and so another quote. */
export async function freshBodies(machine: Machine, way: Way, count: number): Promise<(string | Uint8Array)[]> {
  const bodies = [];
  while (bodies.length < count) {
    const challenge = randomBytes(32);
    const attestation = await machine.attest(taggedReportData(REPORT_DATA_TAG.appData, challenge));
    bodies.push(way.body(attestation, hex(challenge), expectationsOf(machine)));
  }
  return bodies;
}
