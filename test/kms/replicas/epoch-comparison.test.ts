import { expect, it } from 'vitest';
import { EpochComparison } from '../../../src/kms/replicas/epoch-comparison.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { peerWithMeta } from '../../support/kms/peer-with-meta.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { hashOf, registryOf, rootOf, servedOf } from '../../support/kms/held-roots.ts';

const STAY = { oldestRootEpoch: 0 };

it.each([
  ['holds the root', ['A', 'AB'], rootOf('B'), STAY, /^$/],
  ['holds another one', ['A', 'AX'], rootOf('B'), {}, /lacks the registered root/],
  ['has another CA key', ['X'], rootOf('B'), {}, /hold different roots for epoch 0/],
])('problems with a peer that %s', async (_, held, next, stay, expected) => {
  const meta = { k256_pubkey: hex(rootOf('A').k256.publicKey), held_root_hashes: held.map(hashOf) };
  const peers = new EpochComparison({
    exchange: { peers: [peerWithMeta(() => meta)], unlisted: [], mayHideLeaks: () => false, questions: null as never },
    policyKind: 'listed',
    served: servedOf('').served,
    keyring: () => new Keyring([rootOf('A'), next], 0),
    apps: { appIds: [], isInPolicy: () => false },
    epochsOf: async () => ({ rootEpoch: 0, appEpoch: 0 }),
    log: SILENT,
  });
  await peers.look();
  const problems = peers.unprepared({ ...registryOf('A|B'), ...stay });
  expect([...peers.problems, ...problems.map(({ text }) => text)].join()).toMatch(expected);
});

it('a look ends with the record that its own question has made a peer write', async () => {
  const shown = { rootEpoch: 0, appEpoch: 1, leak: { appEpoch: 0, versions: ['old'] } };
  const peer = peerWithMeta(() => ({ k256_pubkey: hex(rootOf('A').k256.publicKey) }));
  let isAsked = false;
  Object.assign(peer, { state: 'current', exchange: async () => isAsked && peer.records.set('app', shown) });
  await new EpochComparison({
    exchange: {
      peers: [peer],
      unlisted: [],
      mayHideLeaks: () => false,
      questions: { ask: async () => ((isAsked = true), shown) } as never,
    },
    policyKind: 'asked',
    served: servedOf('A').served,
    keyring: () => new Keyring([rootOf('A')], 0),
    apps: { appIds: [], isInPolicy: () => true },
    epochsOf: async () => shown,
    log: SILENT,
  }).look('app');
  expect(peer.records.get('app')).toEqual(shown);
});
