// The root of a request that names none. `compromised-keys.test.ts` has the refusals after a leak.
import { expect, it } from 'vitest';
import type { Authorization } from '../../../src/kms/authorization/app-authorizer.ts';
import { type EpochRequest, grantEpochs, type GrantRules } from '../../../src/kms/epochs/grant-epochs.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { outcomeOf, tdx, verified } from '../../support/kms/callers.ts';
import { registryOf, rootsOf } from '../../support/kms/held-roots.ts';
import { refusedWith } from '../../support/refused-with.ts';

const machine = await verified(tdx());
const planned = new Keyring(rootsOf('ABCD'), 3);

function grant(request: Partial<EpochRequest>, decision: Partial<Authorization>, rules: Partial<GrantRules> = {}) {
  return grantEpochs(
    { verified: machine, operation: 'app_get_key', ...request },
    MACHINE,
    { gatewayAppId: 'gateway', epochs: registryOf('ABCD', 5), ...decision },
    { keyring: planned, served: { oldestRootEpoch: 0 }, isOwn: () => false, ...rules },
  );
}

it.each<[Partial<EpochRequest>, stay: number | undefined, root: number]>([
  [{}, undefined, 3],
  [{}, 1, 3],
  [{ shownRoot: 0 }, undefined, 3],
  [{ shownRoot: 0 }, 1, 1],
  [{ shownRoot: 2 }, 1, 2],
  [{ shownRoot: 0 }, 9, 3],
  [{ shownRoot: 0, isPinned: true }, 1, 3],
  [{ shownRoot: 1, isForBoot: true }, 1, 1],
  [{ shownRoot: 0, epochs: { rootEpoch: 2 } }, 1, 2],
])('under root 3, a request %j of an application that stays on %s gets root %i', (request, appRootEpoch, rootEpoch) => {
  expect(grant(request, { appRootEpoch })).toEqual({ rootEpoch, appEpoch: 5 });
});

it('a policy without epochs gives the first ones', () => {
  const rules = { keyring: new Keyring(rootsOf('A'), 0), served: { oldestRootEpoch: 0 }, isOwn: () => true };
  const ask = (epochs = {}) =>
    grantEpochs({ verified: machine, operation: 'app_get_key', epochs }, MACHINE, { gatewayAppId: '' }, rules);
  expect(ask()).toEqual({ rootEpoch: 0, appEpoch: 0 });
  expect(() => ask({ rootEpoch: 1 })).toThrow(refusedWith('INVALID_ARGUMENT', 'root epoch 1 is not active'));
  expect(() => ask({ appEpoch: 1 })).toThrow(refusedWith('INVALID_ARGUMENT', 'app epoch is not active'));
});

it('a stay on a root that the KMS has left gets no keys, and still gets certificates', () => {
  const rules = { served: { oldestRootEpoch: 2 } };
  expect(() => grant({}, { appRootEpoch: 1 }, rules)).toThrow(refusedWith('EPOCH_NOT_HELD', 'undo that stay'));
  expect(grant({ shownRoot: 2 }, { appRootEpoch: 2 }, rules).rootEpoch).toBe(2);
  expect(grant({ shownRoot: 2, operation: 'app_get_cert' }, { appRootEpoch: 1 }, rules).rootEpoch).toBe(2);
});

it("a gateway's certificate is of the current root", () => {
  const request = { operation: 'app_get_cert', subject: 'dstack-gateway', shownRoot: 0 } as const;
  const stay = { appRootEpoch: 0 };
  expect(grant(request, stay).rootEpoch).toBe(3);
  expect(grant(request, { ...stay, gatewayAppId: '' }).rootEpoch).toBe(0);
  expect(grant({ ...request, subject: 'dstack-guest-agent' }, stay).rootEpoch).toBe(0);
});

it("a caller that may replay the KMS's own evidence gets a later root only on a bound session", () => {
  const asked: boolean[] = [];
  const rules = { isOwn: (_: unknown, isKeyRequest: boolean) => asked.push(isKeyRequest) > 0 };
  for (const operation of ['app_get_key', 'app_get_cert'] as const)
    expect(() => grant({ operation }, {}, rules)).toThrow(refusedWith('SESSION_NOT_BOUND', "the KMS's own"));
  expect(asked).toEqual([true, false]);
  expect(grant({ sessionBound: true }, {}, rules).rootEpoch).toBe(3);
  expect(grant({ epochs: { rootEpoch: 0 } }, {}, rules).rootEpoch).toBe(0);
});

it.each<[Partial<EpochRequest>, string]>([
  [{ epochs: { rootEpoch: 3, appEpoch: 5 } }, 'accepted'],
  [{ epochs: { rootEpoch: 4 } }, 'ServiceError INVALID_ARGUMENT'],
  [{ epochs: { appEpoch: 6 } }, 'ServiceError INVALID_ARGUMENT'],
  [{ epochs: { appEpoch: 6 }, operation: 'app_get_cert' }, 'PolicyError EPOCH_NOT_HELD'],
  [{ isForBoot: true, shownRoot: 1 }, 'AppraisalError ROOT_NOT_SHOWN'],
])('at root epoch 3 and app epoch 5, a request with %j is %s', async (request, expected) => {
  expect(await outcomeOf(async () => grant(request, {}))).toBe(expected);
});
