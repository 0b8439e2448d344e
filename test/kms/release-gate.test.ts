import { expect, it } from 'vitest';
import { admit } from '../../src/kms/admit.js';
import { nitro, nitroTpm, outcomeOf, rulesOf, verified, selfOn } from '../support/kms/callers.js';

const CLOSED = 'AppraisalError RELEASE_GATE_CLOSED';

it.each([
  ['a NitroTPM', {}, CLOSED, nitroTpm()],
  ['a NitroTPM', { nitroTpmKeyRelease: true }, 'accepted', nitroTpm()],
  ['an enclave', {}, 'accepted', nitro()],
  ['an enclave', { nitroEnclaveKeyRelease: false }, CLOSED, nitro()],
])('%s with %o, as a caller and as the KMS itself: %s', async (_name, gates, outcome, machine) => {
  const rules = { ...rulesOf({}).rules, ...gates };
  const request = { verified: await verified(machine), vmConfig: '', view: 'runtime' } as const;
  for (const operation of ['app_get_key', 'app_get_cert', 'kms_import_keys'] as const)
    expect(await outcomeOf(() => admit({ ...request, operation }, rules))).toBe(outcome);
  const self = selfOn(machine, rules);
  expect(await outcomeOf(() => self.checkGate())).toBe(outcome);
});
