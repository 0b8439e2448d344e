// Each server that is refused differs from the one that is accepted in one field.
import { expect, it } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { evidenceIn } from '../../../src/attestation/forms/read-evidence.ts';
import { unwrap } from '../../../src/attestation/forms/unwrap.ts';
import { parseNsmDocument } from '../../../src/attestation/nitro/document.ts';
import { checkOf, type Findings } from '../../../src/attestation/verdict/check.ts';
import { withConnection } from '../../../src/attestation/verdict/connection.ts';
import { judgeMachine } from '../../../src/attestation/verdict/machine.ts';
import { readRequest } from '../../../src/attestation/verdict/request.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import type { DevelopmentApp } from '../../../src/simulator/boot-events.ts';
import { createDevelopmentNsm } from '../../../src/simulator/nitro/development-nsm.ts';
import { clock, enclaveOf, machineOf, SEED } from '../../support/development-kms.ts';
import { APP, attestationOf } from '../../support/verifier/machines.ts';
import { raCertificate } from '../../support/verifier/ra-certificate.ts';
import { TRUST } from '../../support/verifier/verdicts.ts';

const SAME = ['same-machine', undefined, true];
const OTHER = ['other-machine', 'CONNECTION_NOT_ATTESTED', false];

/** The value of the check, its refusal, and whether the server's key is given out to be pinned. */
async function connection(machine: EvidenceSource, server: EvidenceSource, changed: Partial<Findings> = {}) {
  const request = readRequest({ ...TRUST, expected: { connection: true } });
  const found = await judgeMachine(evidenceIn(unwrap(Buffer.from(await attestationOf(machine)))), request, null);
  const { der, spki } = await raCertificate(server);
  const { checks, tlsKey } = await withConnection({ ...found, ...changed }, { certificate: der }, request);
  const { value, refusal } = checkOf(checks, 'connection');
  return [value, refusal?.code, tlsKey?.spki === hex(spki)];
}

const BOOT: DevelopmentApp = {
  ...APP,
  instanceId: Buffer.alloc(20, 1),
  keyProvider: { name: 'kms', id: 'aa' },
  storageFs: '',
};
const tdx = (changed: Partial<DevelopmentApp> = {}) => machineOf(APP, { app: { ...BOOT, ...changed } });

it.each<[string, () => EvidenceSource, unknown]>([
  ['nothing', () => tdx(), SAME],
  ['a later event', () => tdx({ storageFs: 'zfs' }), SAME],
  ['its instance id', () => tdx({ instanceId: Buffer.alloc(20, 2) }), OTHER],
  ['its application id', () => tdx({ appId: Buffer.alloc(20, 2) }), OTHER],
  ['its compose file', () => tdx({ composeHash: Buffer.alloc(32, 2) }), OTHER],
  ['its KMS', () => tdx({ keyProvider: { name: 'kms', id: 'bb' } }), OTHER],
  ['its OS image', () => machineOf(APP, { app: BOOT, imageHash: Buffer.alloc(32, 2) }), OTHER],
])('a TDX server that differs in %s', async (_, server, outcome) => {
  expect(await connection(tdx(), server())).toEqual(outcome);
});

it.each([
  ['1', SAME],
  ['0', OTHER],
])('a TDX server that has measured storage-encrypted = %s', async (payload, outcome) => {
  const [machine, server] = [machineOf(APP), machineOf(APP)];
  await machine.emitEvent?.('storage-encrypted', Buffer.from('1'));
  await server.emitEvent?.('storage-encrypted', Buffer.from(payload));
  expect(await connection(machine, server)).toEqual(outcome);
});

it("a key under a given root does not pass for a real machine's", async () => {
  expect(await connection(tdx(), tdx(), { simulated: true })).toEqual(SAME);
  expect(await connection(tdx(), tdx(), { simulated: false })).toEqual(OTHER);
});

/** An enclave of the same image on the same instance. */
function enclave(moduleId: string): EvidenceSource {
  const usual = enclaveOf(APP);
  return {
    ...usual,
    async attest(userData) {
      const made = await usual.attest(userData);
      if (made.platform.kind !== 'nitro-enclave') throw new Error('not an enclave');
      const { pcrs } = parseNsmDocument(made.platform.nsmQuote);
      const nsm = createDevelopmentNsm({ seed: SEED, clock, pcrs, moduleId, indefiniteMaps: true });
      const nsmQuote = await nsm.document({ userData, nonce: null, publicKey: null });
      return { ...made, platform: { kind: 'nitro-enclave', nsmQuote } };
    },
  };
}

it('another enclave of the image does not pass for this one', async () => {
  expect(await connection(enclave('i-01-enc01'), enclave('i-01-enc01'))).toEqual(SAME);
  expect(await connection(enclave('i-01-enc01'), enclave('i-01-enc02'))).toEqual(OTHER);
});
