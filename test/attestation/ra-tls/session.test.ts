import { expect, it } from 'vitest';
import { isSameMachine } from '../../../src/attestation/ra-tls/session.js';
import { tdx, verified } from '../../support/kms/callers.js';

it('the same measurements on another platform are not those of the same machine', async () => {
  const machine = await verified(tdx());
  expect(isSameMachine(machine, { ...machine })).toBe(true);
  expect(isSameMachine(machine, { ...machine, variant: 'dstack-gcp-tdx' })).toBe(false);
});
