import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { exportAudit, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { createAdminCall, OtherReplica } from '../../../src/cli/shared/admin/admin-client.ts';
import { linesOf, printed } from '../../support/kms/audit-files.ts';
import { newDirectory } from '../../support/kms/audit-log.ts';
import { recordReleases } from '../../support/kms/record-releases.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { tcpBalancer } from '../../support/tcp-balancer.ts';

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

const VERIFY = { root: [], checkpoint: [], partial: false, json: false };
const containing = (text: string): unknown => expect.stringContaining(text);
const SEVERAL = { status: 3, out: [], err: containing('leads to several KMSs') };
const verify = (folder: string | undefined, admin: string) =>
  printed((io) => verifyAudit(folder, { ...VERIFY, admin }, io));
const callAt = (address: string) => createAdminCall({ config: null, address, token: null });
const newFolder = (): string => join(newDirectory(onTestFinished), 'copy');
const namesIn = (folder: string): string[] =>
  existsSync(folder) ? readdirSync(folder).filter((name) => name !== '.lock') : [];

const replicas: Replica[] = [];
let root = '';

async function record(kms: Replica, releases: number): Promise<void> {
  await kms.stop();
  root = await recordReleases(kms.path('keys'), releases);
  await kms.start();
}

beforeAll(async () => {
  const first = await Replica.bootstrap([], { audit: { segment_mib: 1 } });
  replicas.push(first, await first.join(), await first.join());
});
afterAll(stopAll);

describe.each([
  ['equal', [400, 400, 400]],
  ['unequal', [0, 300, 1_100]],
])('three replicas with logs of %s length', (_, more) => {
  beforeAll(async () => {
    for (const [at, kms] of replicas.entries()) await record(kms, more[at] ?? 0);
  });

  const backends = () => replicas.map((kms) => kms.path('admin.sock'));

  it.each([0, 1, 2])('store, move and accuse nothing when a round begins at replica %i', async (first) => {
    const places = backends();
    const round = () => tcpBalancer((n) => places[(first + n) % 3]);
    const [copy, direct] = [newFolder(), await tcpBalancer(() => places[0])];
    expect(await verify(copy, await round())).toEqual(SEVERAL);
    expect(namesIn(copy)).toEqual([]);

    const whole = { status: 0, err: '' };
    expect(await verify(copy, direct)).toMatchObject(whole);
    const saved = [namesIn(copy), linesOf(copy)];
    expect(await verify(copy, await round())).toEqual(SEVERAL);
    const [forExport, forTail] = [await round(), await round()];
    expect(await printed((io) => exportAudit(copy, { admin: forExport }, io))).toEqual(SEVERAL);
    const tail = { lines: '5', follow: false, json: false, admin: forTail };
    expect(await printed((io) => tailAudit(undefined, tail, io))).toEqual(SEVERAL);
    await expect(saveLogs(callAt(await round()), copy, [root])).rejects.toBeInstanceOf(OtherReplica);
    expect([namesIn(copy), linesOf(copy)]).toEqual(saved);
    expect(await verify(copy, direct)).toMatchObject(whole);
  });

  it('store nothing when the address changes its replica inside a file', async () => {
    const [[a, b], copy] = [backends(), newFolder()];
    expect(await verify(copy, await tcpBalancer((n) => (n === 0 ? a : b), 100_000))).toEqual(SEVERAL);
    expect(namesIn(copy)).toEqual([]);
  });
});

it('tells of a moved copy although the command fails afterwards', async () => {
  const [a = '', b = ''] = replicas.map((kms) => kms.path('admin.sock'));
  const failingAfterMove = async () => {
    const copy = newFolder();
    await verify(copy, `unix:${a}`);
    const isMoved = (): boolean => namesIn(copy).some((name) => name.startsWith('earlier-'));
    return { copy, admin: await tcpBalancer(() => (isMoved() ? undefined : b), 100_000) };
  };
  const [first, second] = [await failingAfterMove(), await failingAfterMove()];
  const warning = ({ copy }: typeof first): unknown => containing(`the saved one is now in ${copy}/earlier-`);
  expect(await verify(first.copy, first.admin)).toMatchObject({ status: 3, err: warning(first) });
  const again = await verify(first.copy, `unix:${b}`);
  expect(again).toMatchObject({ status: 0, err: expect.stringMatching(/earlier-\S+ are not read/) });
  await expect(saveLogs(callAt(second.admin), second.copy, [root])).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    message: warning(second),
  });
});
