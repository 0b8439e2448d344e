import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { allow, revoke } from '../../../src/cli/policy/command.ts';
import { renumber } from '../../../src/cli/policy/renumber.ts';
import { generateAgeKey } from '../../../src/kms/backup/age.ts';
import { readBackup } from '../../../src/kms/backup/backup-file.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { linesOf } from '../../support/kms/audit-files.ts';
import { hasSeen, numberedKms, REVOKED, served, SETTLED } from '../../support/kms/numbered-policy.ts';

const revokeIn = (policy: string) => revoke(undefined, { policy, json: true, appId: hex(REVOKED.appId) });

describe.each(['own file', 'service'] as const)('%s', (where) => {
  /** The KMS has seen the revocation in revision 2, although nobody has called it since. */
  async function afterRevocation() {
    const { kms, file, service } = await numberedKms(where);
    expect(await served(kms)).toEqual([true, true]);
    const snapshot = kms.policy;
    await revokeIn(file);
    await hasSeen(kms, 2);
    /** As a restore of the machine that has the file: its process starts again. */
    const restore = async (text: string): Promise<void> => {
      kms.policy = text;
      await service?.restart(file);
    };
    return { kms, file, snapshot, newest: kms.policy, restore };
  }

  it('a restored snapshot gives no key, until the newest policy is back', async () => {
    const { kms, snapshot, newest, restore } = await afterRevocation();
    await restore(snapshot);
    expect(await served(kms)).toEqual([false, false]);
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 2');
    await restore(newest);
    await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
    await expect.poll(() => kms.complaints(), SETTLED).toEqual([]);
  });

  it.each([
    ['a lower revision', (json: object) => json],
    ['other content under the same', (json: object) => ({ ...json, revision: 2 })],
    ['no revision', (json: object) => ({ ...json, revision: undefined })],
  ])('after a kill, %s is refused, and one command ends that', async (_, changed) => {
    const { kms, file, snapshot, restore } = await afterRevocation();
    expect(await served(kms)).toEqual([true, false]);
    await kms.kill();
    await restore(JSON.stringify(changed(JSON.parse(snapshot))));
    const starting = kms.start();
    await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 2');
    expect(await served(kms)).toEqual([false, false]);
    await renumber({ policy: file, json: true, after: 2 });
    await starting;
    await expect.poll(() => served(kms), SETTLED).toEqual([true, true]);
  });

  it('`dstack kms check` fails for a policy that a start would refuse, and records nothing', async () => {
    const { kms, snapshot, newest, restore } = await afterRevocation();
    await kms.stop();
    const record = (): string => readFileSync(join(kms.workspace.keys, 'served-epochs.json'), 'utf8');
    const before = record();
    const rows = async () => {
      const { json } = await checkKms(kms.writeConfig(), {});
      const { checks } = json as { checks: { subject: string }[] };
      return checks.filter(({ subject }) => ['key directory', 'self-authorization'].includes(subject));
    };
    await restore(snapshot);
    const failed = { status: 'failed', says: expect.stringContaining('[POLICY_LACKS_REVISION revision=2]') };
    const withRemedy = { status: 'failed', says: expect.stringContaining('dstack policy renumber --after 2') };
    expect(await rows()).toMatchObject([withRemedy, failed]);
    await restore(JSON.stringify({ ...JSON.parse(newest), revision: 3 }));
    expect(await rows()).toMatchObject([{ status: 'ok' }, { status: 'ok' }]);
    expect(record()).toBe(before);
  });

  it('further edits of a restored file do not hide the lost revision', async () => {
    const { kms, file, snapshot, restore } = await afterRevocation();
    await kms.stop();
    kms.policy = snapshot;
    for (const digit of '123') await allow(undefined, { policy: file, json: true, osImage: [digit.repeat(64)] });
    await restore(kms.policy);
    const starting = kms.start();
    await expect
      .poll(async () => (await kms.complaints()).join(), SETTLED)
      .toContain('revision 4, which does not descend');
    expect(await served(kms)).toEqual([false, false]);
    await revokeIn(file);
    await renumber({ policy: file, json: true, after: 2 });
    await starting;
    await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
  });

  it('a replica that joins takes the revision along', async () => {
    const { kms } = await afterRevocation();
    const joined = await kms.join();
    const recordOf = ({ workspace }: typeof kms) =>
      JSON.parse(readFileSync(join(workspace.keys, 'served-epochs.json'), 'utf8')).policyRevisions;
    expect(Object.values(recordOf(kms))).toMatchObject([{ number: 2 }]);
    expect(recordOf(joined)).toEqual(recordOf(kms));
  });

  it('each audit record names the revision that allowed its key', async () => {
    const { kms } = await afterRevocation();
    await served(kms);
    await kms.stop();
    const records = linesOf(join(kms.workspace.keys, 'audit')).map((line) => JSON.parse(line));
    expect(records.filter(({ appId }) => appId).map(({ policyRevision }) => policyRevision)).toEqual([1, 1, 2]);
  });
});

it('a running service refuses a restored file for KMSs that remember nothing, and its health says so', async () => {
  const { kms, file, service } = await numberedKms('service');
  const snapshot = kms.policy;
  await revokeIn(file);
  await hasSeen(kms, 2);
  kms.policy = snapshot;
  expect(await served(kms)).toEqual([false, false]);
  const health = await (await fetch(`${service?.url}/health`)).json();
  expect(health).toMatchObject({ concerns: ['stale', 'went-back'], rememberedRevision: { number: 2 } });
});

it('a service that has read an edited old copy takes the newest policy only after a restart', async () => {
  const { kms, file, service } = await numberedKms('service');
  const allowImage = (digit: string) => allow(undefined, { policy: file, json: true, osImage: [digit.repeat(64)] });
  const health = async () => (await fetch(`${service?.url}/health`)).json();
  const snapshot = kms.policy;
  await revokeIn(file);
  await allowImage('1');
  await hasSeen(kms, 3);
  const newest = kms.policy;
  kms.policy = snapshot;
  await allowImage('2');
  await service?.restart(file);
  expect(await health()).toMatchObject({ policyRevision: { number: 2 } });
  kms.policy = newest;
  expect(await served(kms)).toEqual([false, false]);
  expect(await health()).toMatchObject({ concerns: ['stale', 'went-back'], rememberedRevision: { number: 2 } });
  await service?.restart(file);
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
});

it('a backup has the revision, in the record that a restored KMS gets', async () => {
  const holders = await Promise.all(
    ['a', 'b'].map(async (name) => ({ name, recipient: (await generateAgeKey()).recipient })),
  );
  const { kms } = await numberedKms('own file', { backup: { threshold: 2, holders } });
  await served(kms);
  const { served: record = '' } = readBackup(String((await kms.call('CreateBackup'))['backup']));
  expect(JSON.parse(record)).toMatchObject({ policyRevisions: { file: { number: 1 } } });
});
