import { expect, it } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import type { CurrentRoot } from '../../../src/kms/authorization/app-authorizer.ts';
import {
  epochRows,
  registeredConflict,
  registryProblem,
  unconfirmedProblem,
} from '../../../src/kms/epochs/epoch-report.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { hashOf, registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const keyringOf = (held: string) => new Keyring(rootsOf(held.replace('|', '')), registryOf(held).rootEpoch);
/** A policy service that names only the current root. */
const currentOnly = (letters: string): CurrentRoot => ({
  rootEpoch: letters.length - 1,
  rootEpochHash: hashOf(letters),
});

it.each<[held: string, states: string, confirmed: CurrentRoot | undefined | null, served?: string, head?: string]>([
  ['AB|C', 'retired current registered', registryOf('AB|C')],
  ['AB|C', 'retired current unregistered', registryOf('AB')],
  ['AB|X', 'retired current unregistered', registryOf('AB|C')],
  ['A|BC', 'current registered registered', registryOf('A|BC')],
  ['A|BC', 'current registered unregistered', registryOf('A|B')],
  ['A|X', 'retired unregistered', registryOf('AB')],
  ['A|B', 'current pending', registryOf('A'), '', 'A|B'],
  ['A|X', 'current unregistered', registryOf('A'), '', 'A|B'],
  ['A|BC', 'current served unregistered', registryOf('A'), 'A|B'],
  ['A|X', 'current unregistered', registryOf('A'), 'A|B'],
  ['A', 'unregistered', undefined],
  ['A|B', 'unregistered unregistered', undefined],
  ['A|B', 'unregistered served', undefined, 'AB'],
  ['A|B', 'unknown unknown', null],
  ['A|B', 'current unknown', currentOnly('A')],
  ['X|B', 'unregistered unknown', currentOnly('A')],
])('the roots %s are: %s (%#)', (held, states, confirmed, served = '', head = undefined) => {
  const registries = { confirmed, head: head === undefined ? undefined : registryOf(head) };
  const rows = epochRows(keyringOf(held), registries, servedOf(served).served);
  expect(rows.map(({ state }) => state).join(' ')).toBe(states);
});

it('shows the chain hash of every root, and the evidence of those that are not retired', () => {
  const rows = epochRows(keyringOf('AB|C'), { confirmed: null, head: undefined }, servedOf('').served);
  expect(rows.map(({ chainHash }) => hex(chainHash))).toEqual(['A', 'AB', 'ABC'].map(hashOf));
  expect(rows.map(({ attestation }) => Buffer.from(attestation).toString())).toEqual(['', 'B', 'C']);
});

it.each<[held: string, served: string, registry: string | null, problem: string | null]>([
  ['A', '', null, null],
  ['AB', 'AB', null, 'the policy registers no roots'],
  ['AB|C', 'AB', 'AB|C', null],
  ['AB', 'AB', 'A', 'went back from root epoch 1 to 0'],
  ['A|B', 'A|B', 'A|X', 'never names a second key'],
  ['A|X', 'A|B', 'AX', 'never names a second key'],
  ['A|XC', 'A|B', 'AXC', 'never names a second key'],
  ['A|X', '', 'A|B', 'lacks the registered root of epoch 1'],
  ['X', '', 'A', 'are not the registered ones'],
])('a KMS that holds %s and served "%s" says of the registry %s: %s', (held, served, registry, problem) => {
  const found = registryProblem(
    keyringOf(held),
    registry === null ? undefined : registryOf(registry),
    servedOf(served).served,
  );
  expect(found).toEqual(problem === null ? null : expect.stringContaining(problem));
});

it.each<[served: string, registry: string, isRival: boolean]>([
  ['AB', 'AB|C', false],
  ['AB', 'AX|C', true],
  ['A|B', 'A|B', false],
  ['A|B', 'A|X', true],
  // Another first root is another KMS, which the comparison with the held roots reports.
  ['A', 'X', false],
])('after %s, the registry %s reuses a number: %s', (served, registry, isRival) => {
  expect(registeredConflict(registryOf(registry), servedOf(served).served) !== null).toBe(isRival);
});

it('a registration that is not confirmed is a problem only for a KMS without that root', () => {
  expect(unconfirmedProblem(keyringOf('A|B'), registryOf('A|B'))).toBeNull();
  expect(unconfirmedProblem(keyringOf('A|X'), registryOf('A|B'))).toContain('is being registered for epoch 1');
});

it('advises no rollback to a root that has leaked', () => {
  const { served } = servedOf('ABC');
  const roots = { firstSafeEpoch: () => 1 };
  expect(served.rootRollback(roots, 0)).toMatch(/which has leaked \[ROOT_WENT_BACK_TO_LEAK\]$/);
  expect(served.rootRollback(roots, 1)).toContain('[ROOT_WENT_BACK root_epoch=1]');
});
