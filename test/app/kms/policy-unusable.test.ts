// A policy that cannot be read allows nothing, since it may hold a revocation.
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { allow, revoke } from '../../../src/cli/policy/command.ts';
import { renumber } from '../../../src/cli/policy/renumber.ts';
import { generateAgeKey } from '../../../src/kms/backup/age.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { hasSeen, numberedKms, REVOKED, served, SETTLED } from '../../support/kms/numbered-policy.ts';
import type { Replica } from '../../support/kms/replica.ts';
import { TlsClient } from '../../support/tls-client.ts';

const holders = await Promise.all(
  ['alice', 'bob'].map(async (name) => ({ name, recipient: (await generateAgeKey()).recipient })),
);
const BACKUP = { backup: { threshold: 2, holders } };
const appId = hex(REVOKED.appId);

async function ready({ port }: Replica): Promise<string> {
  const client = new TlsClient(port);
  const response = await client.get('/ready').finally(() => client.close());
  return `${response.status} ${JSON.stringify(response.json())}`;
}

/** The policy of `kms` without the versions of `REVOKED`, under the next revision. */
function revoked(kms: Replica, inEntry = {}) {
  const json = JSON.parse(kms.policy);
  const name = Object.keys(json.apps).find((key) => key.toLowerCase().endsWith(appId)) ?? '';
  Object.assign(json.apps[name], { composeHashes: [] }, inEntry);
  return { ...json, revision: json.revision + 1 };
}

describe.each(['own file', 'service'] as const)('%s', (where) => {
  it.each([
    ['a trailing comma', (json: object) => JSON.stringify(json).replace(/}$/, ',}'), 'is not valid JSON', 'not-json'],
    ['an unknown key', (json: object) => JSON.stringify({ ...json, note: 'revoked' }), 'an unknown key', 'malformed'],
    ['a deleted file', () => null, 'is missing', 'unreadable'],
  ])(
    'a revocation with %s gives no key after three seconds, and /ready has the cause',
    async (_, textOf, cause, concern) => {
      const { kms, file, service } = await numberedKms(where, BACKUP);
      const json = revoked(kms);
      const text = textOf(json);
      if (text === null) rmSync(file);
      else kms.policy = text;
      await sleep(3_000);
      expect(await served(kms)).toEqual([false, false]);
      await expect.poll(() => ready(kms), SETTLED).toMatch(new RegExp(`^503 .*${cause}`));
      if (service !== null) expect(await (await fetch(`${service.url}/ready`)).text()).toContain(concern);

      kms.policy = JSON.stringify({ ...json, revision: 3 });
      expect(await served(kms)).toEqual([true, false]);
      await expect.poll(() => ready(kms), SETTLED).toMatch(/^200/);
      expect(await kms.call('CreateBackup')).toHaveProperty('backup');
    },
    30_000,
  );

  it('a malformed entry stops only its application', async () => {
    const { kms } = await numberedKms(where);
    kms.policy = JSON.stringify(revoked(kms, { note: 'revoked' }));
    expect(await served(kms)).toEqual([true, false]);
    await expect.poll(() => ready(kms), SETTLED).toMatch(/^200 .*has a mistake/);
  });

  it('a restored copy allows nothing until it is renumbered, and keeps a revocation', async () => {
    const { kms, file } = await numberedKms(where);
    const options = { policy: file, json: true };
    const snapshot = kms.policy;
    for (const digit of '12') await allow(undefined, { ...options, osImage: [digit.repeat(64)] });
    await hasSeen(kms, 3);
    kms.policy = snapshot;
    expect(await served(kms)).toEqual([false, false]);
    await revoke(undefined, { ...options, appId });
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 3');
    await renumber({ ...options, after: 3 });
    await hasSeen(kms, 4);
    expect(await served(kms)).toEqual([true, false]);
  });

  it('an edit by hand without a new number allows nothing', async () => {
    const { kms } = await numberedKms(where);
    kms.policy = JSON.stringify({ ...revoked(kms), revision: 1 });
    expect(await served(kms)).toEqual([false, false]);
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 1');
  });

  it('`{}` stops every key, and the copy of the file brings them back', async () => {
    const { kms } = await numberedKms(where);
    const copy = kms.policy;
    kms.policy = '{}';
    expect(await served(kms)).toEqual([false, false]);
    kms.policy = copy;
    await expect.poll(() => served(kms), SETTLED).toEqual([true, true]);
  });
});
