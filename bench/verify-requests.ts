// The requests that the benchmark sends to the Verifier service.
import { randomBytes } from 'node:crypto';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { VerifyRequestSchema, VerifyResponseSchema } from '../gen/dstack/verifier/v1/verifier_pb.js';
import type { Attestation } from '../src/attestation/evidence/attestation.js';
import { formatEventLog } from '../src/attestation/event-log/tdx-event-json.js';
import { encodeAttestation } from '../src/attestation/wire/decode.js';
import { REPORT_DATA_TAG, taggedReportData } from '../src/lib/crypto/report-data.js';
import { hex } from '../src/lib/encoding/hex.js';
import { developmentOsImage } from '../src/simulator/os-image.js';
import { createDevelopmentTdx } from '../src/simulator/tdx/tdx-platform.js';

export const seed = new Uint8Array(32).fill(1);
const composeHash = new Uint8Array(32).fill(0xc0);
// Upstream's Verifier of 0.6.0 reads no later version of the image's document.
const { osImageHash, tdx: vmConfig } = developmentOsImage(seed, 3);
const KMS_ROOT = 'c5'.repeat(91);
export const machine = createDevelopmentTdx({
  seed,
  clock: () => Date.now() / 1000,
  app: {
    appId: composeHash.subarray(0, 20),
    composeHash,
    instanceId: new Uint8Array(20).fill(0x10),
    keyProvider: { name: 'kms', id: KMS_ROOT },
    storageFs: 'zfs',
  },
  imageHash: osImageHash,
  vmConfig: JSON.stringify(vmConfig),
});
export const EXPECTED = {
  composeHash: hex(composeHash),
  osImageHash: hex(osImageHash),
  kmsRoots: { anyOf: [KMS_ROOT] },
  accept: ['simulated'],
};

export interface Way {
  readonly name: string;
  readonly path: string;
  readonly type: string;
  readonly body: (attestation: Attestation, challenge: string) => string | Uint8Array;
  readonly isAccepted: (response: Buffer) => boolean;
}

export const UPSTREAM_WAY: Way = {
  name: "upstream's POST /verify, an attestation",
  path: '/verify',
  type: 'application/json',
  body: (attestation) => JSON.stringify({ attestation: hex(encodeAttestation(attestation)) }),
  isAccepted: (response) => response.includes('{"is_valid":true,'),
};

export const WAYS: readonly Way[] = [
  {
    name: 'Verify in protobuf, an attestation',
    path: '/dstack.verifier.v1.Verifier/Verify',
    type: 'application/proto',
    body: (attestation, challenge) =>
      toBinary(
        VerifyRequestSchema,
        create(VerifyRequestSchema, { evidence: encodeAttestation(attestation), challenge, ...EXPECTED }),
      ),
    isAccepted: (response) => fromBinary(VerifyResponseSchema, response).accepted,
  },
  inJson('Verify in JSON, the response of an SDK', (attestation) =>
    JSON.stringify({ attestation: hex(encodeAttestation(attestation)) }),
  ),
  inJson('Verify in JSON, the response of the agent', agentResponse),
  UPSTREAM_WAY,
];

/** @param response the body of `/attestation` */
function inJson(name: string, response: (attestation: Attestation, challenge: string) => string): Way {
  return {
    name,
    path: '/prpc/Verify',
    type: 'application/json',
    body: (attestation, challenge) =>
      JSON.stringify({
        evidence_text: response(attestation, challenge),
        challenge,
        compose_hash: EXPECTED.composeHash,
        os_image_hash: EXPECTED.osImageHash,
        kms_roots: { any_of: EXPECTED.kmsRoots.anyOf },
        accept: EXPECTED.accept,
      }),
    isAccepted: (answer) => answer.includes('{"accepted":true,'),
  };
}

/** The guest agent's own response repeats the evidence in three more fields. */
function agentResponse(attestation: Attestation, challenge: string): string {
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
    app_id: EXPECTED.composeHash.slice(0, 40),
    compose_hash: EXPECTED.composeHash,
    instance_id: '10'.repeat(20),
    os_image_hash: EXPECTED.osImageHash,
    fresh: true,
    age_seconds: 0,
  });
}

/** Each has another challenge, and so another quote. */
export async function freshBodies(way: Way, count: number): Promise<(string | Uint8Array)[]> {
  const bodies = [];
  while (bodies.length < count) {
    const challenge = randomBytes(32);
    bodies.push(way.body(await machine.attest(taggedReportData(REPORT_DATA_TAG.appData, challenge)), hex(challenge)));
  }
  return bodies;
}
