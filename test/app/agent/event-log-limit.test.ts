import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createMeasuredLog } from '../../../src/guest-agent/measured-log.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { developmentGcpImage } from '../../../src/simulator/gcp/gcp-image.ts';
import { createMachine } from '../../../src/simulator/machines.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import {
  attestedIdentity,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  SEED,
  testApp,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

// Events cannot be undone, and every certificate of a machine contains all of them.

const app = testApp('one that measures much');
const gcp = developmentGcpImage(IMAGE);
const IMAGES = {
  tdx: { os_image_hash: hex(IMAGE) },
  'gcp-tdx': { os_image_hash: hex(gcp.osImageHash), gcp_measurement: gcp.document },
} as const;
/** Longest certificate message that rustls accepts, in bytes; other clients accept more. */
const SHORTEST_LIMIT = 65_535;

let kms: KmsApp;
beforeAll(async () => {
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  kms = createRootedKms(
    configOf(createWorkspace(), {
      auth_api: { type: 'dev' },
      insecure_skip_self_authorization: true,
      onboard,
      gcp_projects: [DEVELOPMENT_GCP_PROJECT],
      image: { verify: false, gcp_pcr0: [hex(developmentGcpPcr0())] },
    }),
    { clock },
  );
  await kms.start();
});
afterAll(() => kms.stop(500));

function machine(name: keyof typeof IMAGES, eventVersion: 1 | 2): EvidenceSource {
  const vmConfig = IMAGES[name];
  const imageHash = Buffer.from(vmConfig.os_image_hash, 'hex');
  return createMachine(name, {
    ...app,
    seed: SEED,
    clock,
    imageHash,
    vmConfig: JSON.stringify(vmConfig),
    instanceId: Buffer.alloc(20, 7),
    keyProvider: { name: 'kms', id: '' },
    eventVersion,
  }).evidence;
}

/**
 * Emits events of `bytes`, then smaller and smaller ones, until none is accepted. Returns the number of accepted
 * events.
 */
async function fill(evidence: EvidenceSource, bytes: number): Promise<number> {
  const log = createMeasuredLog(evidence);
  let taken = 0;
  for (let size = bytes; taken < 1000;) {
    try {
      await log.emit('a', Buffer.alloc(size, 0xff));
      taken++;
    } catch (error) {
      expect(error).toMatchObject({
        name: 'ServiceError',
        code: 'RESOURCE_EXHAUSTED',
        message: expect.stringMatching(/at most \d+$/),
      });
      if (size === 0) return taken;
      size = Math.floor(size / 2);
    }
  }
  throw new Error('a thousand events, and room for more');
}

describe.each(['tdx', 'gcp-tdx'] as const)('a %s machine whose application measured as much as it could', (name) => {
  it.each([
    [1, 'the largest', 16_384],
    [1, 'the smallest', 0],
    [2, 'the largest', 16_384],
    [2, 'the smallest', 0],
  ] as const)('still gets its keys: events of version %i, %s', async (version, _, bytes) => {
    const evidence = machine(name, version);
    const before = (await evidence.attest(new Uint8Array(64))).stack.runtimeEvents.length;
    const taken = await fill(evidence, bytes);
    expect((await evidence.attest(new Uint8Array(64))).stack.runtimeEvents).toHaveLength(before + taken);
    const identity = await attestedIdentity(portOf(kms), evidence);
    expect(parsePemChain(identity.cert, 1)[0]?.length).toBeLessThan(SHORTEST_LIMIT - 4096);
    const client = new TlsClient(portOf(kms), identity);
    expect((await client.call('GetKey', { name: 'n' })).json()).toHaveProperty('key');
    client.close();
  });
});
