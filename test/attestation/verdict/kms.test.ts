import { expect, it } from 'vitest';
import { readExpected } from '../../../src/attestation/verdict/expected-values.ts';
import { kmsChecks } from '../../../src/attestation/verdict/kms.ts';
import type { Expected } from '../../../src/attestation/verdict/options.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import type { AppInfo } from '../../../src/lib/x509/app-info-extension.ts';

const [ROOT, OTHER] = ['c5'.repeat(91), 'ba'.repeat(91)];
const MEASUREMENT = { mrAggregated: ['00'.repeat(32)] };
const pinning = (id: unknown): string => JSON.stringify({ key_provider: 'kms', key_provider_id: id });

function outcome(provider: object, expected: Expected, compose: string | null, measured = compose ?? ''): string {
  const application = { keyProviderInfo: Buffer.from(JSON.stringify(provider)), composeHash: sha256(measured) };
  const [check] = kmsChecks(
    readExpected(expected),
    application as unknown as AppInfo,
    compose === null ? null : Buffer.from(compose),
  );
  return check?.refusal?.message ?? check?.tier ?? 'no check';
}

it.each<[string, string, Expected, string | null, RegExp]>([
  ['a listed root', ROOT, { kmsRoots: [OTHER, ROOT] }, null, /^affirming/],
  ['another root, though it is pinned', ROOT, { kmsRoots: [OTHER] }, pinning(ROOT), /^another KMS/],
  ['no root, where one is listed', '', { kmsRoots: [ROOT] }, null, /from a KMS, but pins no root/],
  ['a pinned root', ROOT, {}, pinning(ROOT), /^affirming/],
  ['a pin that only the guest enforces', '', {}, pinning(ROOT), /^affirming/],
  ['another root than the pin', OTHER, {}, pinning(ROOT), /^another KMS/],
  ['a root that the measurement covers', ROOT, MEASUREMENT, null, /^no check/],
  ['a measurement that covers no root', '', MEASUREMENT, null, /^warning/],
  ['no compose file', ROOT, {}, null, /^warning/],
  ['an empty pin', ROOT, {}, pinning(''), /^warning/],
  ['a pin that is no hex', ROOT, {}, pinning('pin'), /^warning/],
  ['a pin that is no text', ROOT, {}, pinning(77), /^warning/],
  ['a compose file that is no JSON', ROOT, {}, 'services:', /^warning/],
])('a machine with a KMS and %s', (_, id, expected, compose, said) => {
  expect(outcome({ name: 'kms', id }, expected, compose)).toMatch(said);
});

it('takes no pin from another compose file than the measured one', () => {
  expect(outcome({ name: 'kms', id: ROOT }, {}, pinning(ROOT), '{}')).toBe('warning');
});

it('asks a machine with another provider for a root only if one is listed', () => {
  expect(outcome({ name: 'tpm', id: ROOT }, {}, null)).toBe('no check');
  expect(outcome({ name: 'tpm', id: ROOT }, { kmsRoots: [ROOT] }, null)).toMatch(/names no KMS/);
});

it.each<[string, Expected, string | null, string]>([
  ['a compose file without a pin', {}, pinning(''), 'warning'],
  ['a pin, which the guest enforces', {}, pinning('ab'.repeat(32)), 'no check'],
  ['a measurement, which covers the provider', MEASUREMENT, pinning(''), 'no check'],
  ['no compose file', {}, null, 'no check'],
])('a machine with a local key provider and %s', (_, expected, compose, said) => {
  expect(outcome({ name: 'local-sgx', id: 'ab'.repeat(32) }, expected, compose)).toBe(said);
});
