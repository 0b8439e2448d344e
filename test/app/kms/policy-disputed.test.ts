// While a file is refused for its revision, the earlier content stands in for it. It must not outlive a revocation in that file.
import { renameSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { allow, revoke } from '../../../src/cli/policy/command.js';
import { appEpoch } from '../../../src/cli/policy/epochs.js';
import { renumber } from '../../../src/cli/policy/renumber.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { hasSeen, KEPT, numberedKms, REVOKED, served, SETTLED } from '../../support/kms/numbered-policy.js';
import { TlsClient } from '../../support/tls-client.js';

const appId = hex(REVOKED.appId);

async function publicKeyOf({ port }: { port: number }, app: typeof KEPT) {
  const client = new TlsClient(port);
  const answer = await client.call('GetAppEnvEncryptPubKey', { app_id: hex(app.appId) }).finally(() => client.close());
  return answer.json()['public_key'];
}

describe.each(['own file', 'service'] as const)('%s', (where) => {
  /** The KMS has seen revision 3, and the file is back at revision 1. */
  async function restored() {
    const { kms, file } = await numberedKms(where);
    const options = { policy: file, json: true };
    const snapshot = kms.policy;
    for (const digit of '12') await allow(undefined, { ...options, osImage: [digit.repeat(64)] });
    await hasSeen(kms, 3);
    const newest = kms.policy;
    kms.policy = snapshot;
    expect(await served(kms)).toEqual([true, true]);
    return { kms, options, newest };
  }

  it('a revocation in a restored copy applies at once, and stops nobody else', async () => {
    const { kms, options } = await restored();
    await revoke(undefined, { ...options, appId });
    expect(await served(kms)).toEqual([true, false]);
    expect(await served(kms)).toEqual([true, false]);
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 3');
    await renumber({ ...options, after: 3 });
    await hasSeen(kms, 4);
    expect(await served(kms)).toEqual([true, false]);
  });

  it('the repair in a draft keeps that revocation in force at every step', async () => {
    const { kms, options, newest } = await restored();
    await revoke(undefined, { ...options, appId });
    const draft = `${options.policy}.draft`;
    writeFileSync(draft, newest);
    await revoke(undefined, { ...options, policy: draft, appId });
    expect(await served(kms)).toEqual([true, false]);
    renameSync(draft, options.policy);
    expect(await served(kms)).toEqual([true, false]);
    await renumber({ ...options, after: 3 });
    expect(await served(kms)).toEqual([true, false]);
    await expect.poll(() => kms.complaints(), SETTLED).toEqual([]);
  });

  it('`{}` stops every key, and the copy of the file brings them back', async () => {
    const { kms } = await numberedKms(where);
    const copy = kms.policy;
    kms.policy = '{}';
    expect(await served(kms)).toEqual([false, false]);
    kms.policy = copy;
    await expect.poll(() => served(kms), SETTLED).toEqual([true, true]);
  });

  it('that revocation outlasts a half-written file, and ends with a file that is accepted', async () => {
    const { kms, options, newest } = await restored();
    await revoke(undefined, { ...options, appId });
    expect(await served(kms)).toEqual([true, false]);
    kms.policy = '{"apps":';
    expect(await served(kms)).toEqual([true, false]);
    kms.policy = newest;
    expect(await served(kms)).toEqual([true, true]);
  });

  it('neither a key nor a public key is of an app epoch that a restored copy has left', async () => {
    const { kms, options } = await restored();
    expect(await publicKeyOf(kms, REVOKED)).toBeDefined();
    await appEpoch({ ...options, appId, to: 1, freshDisk: true });
    expect(await served(kms)).toEqual([true, false]);
    await expect.poll(() => publicKeyOf(kms, REVOKED), SETTLED).toBeUndefined();
    expect(await publicKeyOf(kms, KEPT)).toBeDefined();
  });

  it.each([
    ['removes a version', { composeHashes: [] }, false],
    ['demands a ticket', { launchTickets: ['a'.repeat(64)] }, false],
    ['demands a bound session', { requireSessionBinding: true }, false],
    ['declares another key', { declaredKeys: ['b'] }, false],
    ['adds a version', { composeHashes: [hex(REVOKED.composeHash), 'a'.repeat(64)] }, true],
  ])('an edit by hand that %s, and lacks a new number', async (_, change, isServed) => {
    const { kms } = await numberedKms(where);
    const json = JSON.parse(kms.policy);
    const name = Object.keys(json.apps).find((key) => key.toLowerCase().endsWith(appId)) ?? '';
    Object.assign(json.apps[name], change);
    kms.policy = JSON.stringify(json);
    expect(await served(kms)).toEqual([true, isServed]);
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 1');
  });
});
