// The values that are put to a contract, without a chain.
import { expect, it, vi } from 'vitest';
import { knownImages } from '../../../src/attestation/index.ts';
import { withContract } from '../../../src/cli/verify/contract/checks.ts';
import { rootObjection } from '../../../src/cli/verify/contract/root.ts';
import type { View } from '../../../src/kms/policy/chain/block.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { IMAGE, launchMeasurements, machineOf } from '../../support/development-kms.ts';
import { APP, CHALLENGE } from '../../support/verifier/machines.ts';
import { verdictOn } from '../../support/verifier/verdicts.ts';

// A contract pads a short value with zeros, and would take it for a listed one that ends in zeros.
it.each([
  [32, 20, undefined],
  [32, 0, undefined],
  [31, 20, 'APPLICATION_NOT_MEASURED'],
  [32, 19, 'APPLICATION_NOT_MEASURED'],
])('a compose hash of %i bytes and an instance id of %i: refusal %s', async (hashBytes, idBytes, code) => {
  const measured = {
    'app-id': APP.appId,
    'compose-hash': Buffer.alloc(hashBytes, 1),
    'instance-id': Buffer.alloc(idBytes, 2),
  };
  const events = Object.entries(measured).map(([event, payload]) => ({ event, payload, version: 1 as const }));
  const ask = vi.fn(async () => ({ version: null, image: null, root: null, refusal: null, place: 'block 1' }));
  const { refusal } = await verdictOn(machineOf(APP, { app: { events } }), {
    images: knownImages({ [hex(IMAGE)]: [launchMeasurements(IMAGE)] }),
    expected: { challenge: CHALLENGE },
    accept: ['simulated'],
    withContract: (found, request) => withContract(found, request, `0x${hex(APP.appId)}`, ask),
  });
  expect([refusal?.code, ask.mock.calls.length]).toEqual([code, code === undefined ? 1 : 0]);
});

it.each([
  ['kms', 'has its keys from a KMS, but pins no root'],
  ['tpm', 'names no KMS'],
])('a machine whose provider is %s, without an id, is refused for that', async (name, reason) => {
  const objection = await rootObjection({} as View, Buffer.from(JSON.stringify({ name, id: '' })));
  expect(objection).toMatchObject({ code: 'KMS_ROOT_NOT_REGISTERED', message: expect.stringContaining(reason) });
});
