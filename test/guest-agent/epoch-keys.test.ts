import { expect, it } from 'vitest';
import { createDomainKeyDeriver } from '../../src/guest-agent/domain-key.ts';
import { createKeysOfEpochs } from '../../src/guest-agent/epoch-keys.ts';
import { fixtureKeys } from '../support/agent-fixture.ts';
import { refusedWith } from '../support/refused-with.ts';

it('the KMS is not asked for keys of a later root than that of the boot', async () => {
  const keysOf = createKeysOfEpochs(fixtureKeys(), () => expect.unreachable());
  await expect(keysOf({ rootEpoch: 1, appEpoch: 0 })).rejects.toThrow(
    refusedWith('INVALID_ARGUMENT', 'this instance trusts root_epoch 0'),
  );
});

it.each([
  ['root_epoch', 1, null],
  ['app_epoch', null, 1],
])('a key is not passed off as one of another %s', (field, rootEpoch, appEpoch) => {
  const keys = createDomainKeyDeriver(fixtureKeys());
  expect(() => keys.getKey({ domain: 'db', algorithm: 'ed25519', rootEpoch, appEpoch })).toThrow(
    refusedWith('INVALID_ARGUMENT', `${field} 1 is not available`),
  );
});
