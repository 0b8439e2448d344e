import { expect, it, vi } from 'vitest';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, COMPOSE, DEVICE, filled, MEASUREMENT, OS_IMAGE } from '../../support/chain/machines.ts';

vi.setConfig({ testTimeout: 60_000 });
const KMS = { osImage: [OS_IMAGE], mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE] };
const ACTIVATION = { ...KMS, rootEpoch: 1, activate: true, freshDisk: true };
const LATE = { osImage: [filled(6)] };
const IMAGE_IN = 'allowedOsImagesAtEpoch(uint256,bytes32)';
const KMS_IN = 'kmsAllowedAggregatedMrsAtEpoch(uint256,bytes32)';
const VERSION_IN = 'allowedComposeHashesAtEpoch(uint256,bytes32)';

async function withPendingRoot() {
  const node = await startGoverned();
  await node.complete('register', KMS);
  await node.complete('register', { ...KMS, ...node.root(1) });
  return node;
}

it('writes a new entry to the pending root too, and executes that after the activation', async () => {
  const { run, propose, governance, read, kms } = await withPendingRoot();
  const late = { ...LATE, mrAggregated: [filled(7)] };
  await propose('register', ACTIVATION, 'activate');
  expect((await propose('register', late, 'late')).output).toContain('so that it survives the activation');
  await governance.passDelay();
  expect((await propose('register', ACTIVATION, 'activate')).output).toContain('is still waiting for root epoch 1');
  expect((await propose('register', late, 'late')).roles).toEqual(['execute']);
  expect([await read(kms, IMAGE_IN, 1n, filled(6)), await read(kms, KMS_IN, 1n, filled(7))]).toEqual([true, true]);
  expect(await run('check', late)).toMatchObject({ status: 0, waiting: [] });
});

it('writes it to a root whose registration waits, without waiting for that root', async () => {
  const { run, propose, governance, importFile, read, kms, root } = await startGoverned();
  await propose('register', { ...KMS, ...root(1) }, 'root');
  const { files } = await propose('register', LATE, 'late');
  expect(files[2]).toMatchObject({
    file: expect.stringContaining('late-execute-2'),
    when: expect.stringContaining('once operation'),
  });
  await governance.passDelay();
  expect((await propose('register', LATE, 'late')).roles).toEqual(['execute']);
  expect(await read(kms, IMAGE_IN, 0n, filled(6))).toBe(true);
  expect(await run('register', LATE, 'late')).toMatchObject({ roles: [], done: false });
  await importFile('root-execute.json');
  expect((await propose('register', LATE, 'late')).roles).toEqual(['execute']);
  expect(await read(kms, IMAGE_IN, 1n, filled(6))).toBe(true);
});

it('schedules nothing twice when a root comes later, and names what would lapse', async () => {
  const { run, propose, complete, root } = await startGoverned();
  await propose('register', LATE, 'late');
  await complete('register', { ...KMS, ...root(1) });
  const remedy = `lapses when root epoch 1 is activated. Keep it with \`dstack chain register --root-epoch 1 --os-image ${filled(6)}\``;
  expect((await run('register', ACTIVATION)).output).toContain(remedy);
  expect(await propose('register', LATE, 'late')).toMatchObject({
    roles: ['execute'],
    output: expect.stringContaining(remedy),
  });
  for (const options of [{}, LATE])
    expect(await run('check', options)).toMatchObject({
      status: 0,
      roles: [],
      output: expect.stringContaining(remedy),
    });
  await complete('register', { ...LATE, rootEpoch: 1 });
  expect((await run('register', ACTIVATION)).output).not.toContain('lapses');
});

it('registers a root once, although the command has got another entry', async () => {
  const { run, propose, governance, root } = await startGoverned();
  await propose('register', { ...KMS, ...root(1) }, 'root');
  const more = { ...KMS, osImage: [OS_IMAGE, filled(6)], ...root(1) };
  await propose('register', more, 'more');
  expect(await run('register', root(2))).toMatchObject({ status: 1, roles: [] });
  await governance.passDelay();
  for (const round of ['root', 'image'])
    expect((await propose('register', more, 'more')).roles, round).toEqual(['execute']);
  expect(await run('register', more)).toMatchObject({ done: true, waiting: [] });
  expect((await run('revoke', { rootEpoch: 2 })).output).toContain('root epoch 2 is not registered');
});

it("carries no old KMS into a new root's epoch, and warns of one after the activation", async () => {
  const { run, complete, read, kms, root } = await startGoverned();
  const [listed, revoked] = [{ mrAggregated: [filled(7)] }, { mrAggregated: [filled(8)] }];
  await complete('register', { mrAggregated: [filled(7), filled(8)] });
  await complete('revoke', revoked);
  await complete('register', { ...KMS, ...root(1) });
  expect((await run('register', listed)).roles).toEqual([]);
  await complete('register', { ...revoked, again: true });
  expect(await read(kms, KMS_IN, 1n, filled(8))).toBe(false);
  await complete('revoke', revoked);
  await complete('register', ACTIVATION);
  for (const old of [listed, { ...revoked, again: true }])
    expect(await run('register', old)).toMatchObject({
      status: 0,
      output: expect.stringContaining('was allowed in an earlier root epoch. If those keys have LEAKED'),
    });
  await complete('register', { ...listed, rootEpoch: 1 });
  // It has been in this epoch, so nothing is carried.
  await complete('revoke', listed);
  await complete('register', { ...listed, again: true });
});

it('writes a new version to an app epoch whose advance waits, but no earlier version', async () => {
  const { run, propose, complete, importFile, read } = await startGoverned();
  const advance = { appId: APP_ID, composeHash: [filled(2)], appEpoch: 1, activate: true, freshDisk: true };
  expect((await propose('register', advance, 'advance')).output).toContain(`${COMPOSE} lapses when app epoch 1`);
  const old = { appId: APP_ID, composeHash: [COMPOSE] };
  expect((await run('register', old)).roles).toEqual([]);
  await complete('register', { appId: APP_ID, composeHash: [filled(3)] });
  await complete('register', { appId: APP_ID, composeHash: [filled(4)], appEpoch: 0 });
  await importFile('advance-execute.json');
  const inNewEpoch = await Promise.all([COMPOSE, filled(3), filled(4)].map((one) => read(APP_ID, VERSION_IN, 1n, one)));
  expect(inNewEpoch).toEqual([false, true, false]);
  expect(await run('register', old)).toMatchObject({
    status: 0,
    output: expect.stringContaining('was allowed in an earlier app epoch'),
  });
});

it('raises an app epoch after a leak while the revocation of its version still waits', async () => {
  const { run, propose } = await startGoverned();
  const advance = { appId: APP_ID, composeHash: [filled(2)], appEpoch: 1, activate: true };
  await expect(run('register', advance)).rejects.toThrow('would not boot');
  await propose('revoke', { appId: APP_ID, composeHash: [COMPOSE] }, 'revoke');
  expect((await run('register', advance)).status).toBe(0);
});

it('withdraws a root together with its activation and its entries', async () => {
  const { run, propose, governance, importFile } = await withPendingRoot();
  await propose('register', ACTIVATION, 'activate');
  await propose('register', { ...LATE, rootEpoch: 1 }, 'entry');
  await propose('register', { osImage: [filled(7)], rootEpoch: 0 }, 'current');
  expect((await propose('revoke', { rootEpoch: 1 }, 'withdraw')).roles).toEqual([
    'cancel',
    'cancel',
    'schedule',
    'execute',
  ]);
  expect(await run('register', ACTIVATION)).toMatchObject({ status: 1, roles: [] });
  expect((await run('register', { osImage: [filled(8)] })).output).not.toContain('epoch 1');
  await governance.passDelay();
  await expect(importFile('activate-execute.json')).rejects.toThrow('GS013');
  await propose('revoke', { rootEpoch: 1 }, 'withdraw');
  await importFile('current-execute.json');
  expect(await run('revoke', { rootEpoch: 1 })).toMatchObject({ done: true, waiting: [] });
});

it.each([{ rootEpoch: 1 }, { mrAggregated: [MEASUREMENT] }])(
  'cancels a waiting root, and what waits for it: %o',
  async (options) => {
    const { run, propose, root } = await startGoverned();
    await propose('register', { ...KMS, ...root(1) }, 'root');
    await propose('register', LATE, 'late');
    const { roles, output } = await propose('revoke', options, 'end');
    expect(roles).toEqual(['cancel', 'cancel']);
    expect(output).toMatch(/cancelled( too)? +DstackKms: register the next root/);
    expect((await run('check')).waiting).toMatchObject([
      { changes: [{ says: expect.stringMatching(/in root epoch 0$/) }] },
    ]);
  },
);

it('closes a retired epoch, and leaves what waits for later ones', async () => {
  const { run, propose, complete } = await withPendingRoot();
  await complete('register', ACTIVATION);
  for (const rootEpoch of [0, 1]) await propose('register', { ...LATE, rootEpoch }, `epoch${rootEpoch}`);
  expect((await propose('revoke', { ...LATE, rootEpoch: 0 }, 'close')).roles).toEqual(['cancel']);
  expect((await run('check')).waiting).toMatchObject([
    { changes: [{ says: expect.stringMatching(/in root epoch 1$/) }] },
  ]);
});

it('loses no delay of a revocation when a root is withdrawn meanwhile', async () => {
  const { propose, governance, importFile, read, kms } = await withPendingRoot();
  await propose('revoke', { rootEpoch: 1 }, 'withdraw');
  await propose('revoke', { osImage: [OS_IMAGE] }, 'end');
  await governance.passDelay();
  await importFile('withdraw-execute.json');
  expect((await propose('revoke', { osImage: [OS_IMAGE] }, 'end')).roles).toEqual(['execute']);
  expect(await read(kms, IMAGE_IN, 0n, OS_IMAGE)).toBe(false);
});

it('executes a revocation although an epoch was added, and schedules only the rest', async () => {
  const { run, propose, complete, read, kms, root } = await startGoverned();
  const [carried, left] = [{ osImage: [OS_IMAGE] }, LATE];
  await complete('register', { osImage: [OS_IMAGE, filled(6)] });
  await propose('revoke', carried, 'carried');
  await propose('revoke', left, 'left');
  expect((await run('register', { ...KMS, ...root(1) })).output).toContain('is being REVOKED');
  await complete('register', { ...KMS, ...root(1) });
  expect((await propose('revoke', left, 'left')).roles).toEqual(['execute']);
  await complete('register', ACTIVATION);
  await propose('revoke', carried, 'carried');
  expect([await read(kms, IMAGE_IN, 0n, OS_IMAGE), await read(kms, IMAGE_IN, 1n, OS_IMAGE)]).toEqual([false, true]);
  await complete('revoke', carried, 'carried');
});
