import { spawnSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { contractFunction, type Hex, keccak, ZERO_HASH } from '../../../src/kms/policy/chain/abi.ts';
import { runScript } from '../../support/chain/cast.ts';
import { Governance } from '../../support/chain/governance.ts';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, COMPOSE, DEVICE, filled, MEASUREMENT, OS_IMAGE } from '../../support/chain/machines.ts';
import { forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { refusedWith } from '../../support/refused-with.ts';

vi.setConfig({ testTimeout: 60_000 });
const IMAGE = { osImage: [OS_IMAGE] };
const NEW_VERSION = { appId: APP_ID, composeHash: [filled(2)] };

describe.each(['old', 'epochs'] as const)('%s contracts', (generation) => {
  it('executes what the same words scheduled, also after another proposal has added an entry', async () => {
    const { run, propose, importFile, governance, filesOnDisk, read } = await startGoverned(generation);
    const [first, second] = [IMAGE, { ...IMAGE, ...NEW_VERSION }];
    await propose('register', first, 'a');
    expect((await propose('register', second, 'b')).files).toMatchObject([
      { role: 'schedule', when: 'now' },
      { role: 'execute', when: expect.stringMatching(/^3600 s after .*b-schedule.json has run$/) },
    ]);
    expect(await run('register', second, 'b')).toMatchObject({
      roles: ['execute'],
      files: [{ canImportNow: false, when: expect.stringMatching(/^from 20\d\d-.*Z$/) }],
    });
    expect(filesOnDisk().filter((name) => name.startsWith('b'))).toEqual(['b-2.json', 'b-execute.json', 'b.json']);
    await expect(importFile('b-execute.json')).rejects.toThrow('GS013');
    await governance.passDelay();
    await importFile('a-execute.json');
    expect((await propose('register', second, 'b')).roles).toEqual(['execute']);
    expect(await read(APP_ID, 'allowedComposeHashes(bytes32)', filled(2))).toBe(true);
    expect(await run('register', second, 'b')).toMatchObject({ done: true, waiting: [] });
    expect(filesOnDisk().filter((name) => name.startsWith('b'))).toEqual([]);
  });

  it('gives no key to a version that is revoked while its registration waits', async () => {
    const { run, propose, importFile, governance, read } = await startGoverned(generation);
    const both = { ...IMAGE, ...NEW_VERSION };
    await propose('register', both, 'add');
    const { output, files, batches } = await propose(
      'revoke',
      { appId: APP_ID, composeHash: [COMPOSE, filled(2)] },
      'end',
    );
    expect(output).toMatch(new RegExp(`cancelled too +DstackKms: allow OS image ${OS_IMAGE}`));
    expect(files.map(({ file }) => /end.*/.exec(file)?.[0])).toEqual([
      'end-cancel.json',
      'end-schedule.json',
      'end-execute.json',
    ]);
    expect(batches.map(({ file, role }) => `${/end.*/.exec(file)?.[0]} ${role}`)).toEqual([
      'end.json cancel',
      'end-2.json schedule',
      'end-3.json execute',
    ]);
    await governance.passDelay();
    await importFile('end-execute.json');
    await expect(importFile('add-execute.json')).rejects.toThrow('GS013');
    await expect(run('register', both, 'add')).rejects.toEqual(refusedWith('REFUSED', 'was CANCELLED'));
    for (const hash of [COMPOSE, filled(2)])
      expect(await read(APP_ID, 'allowedComposeHashes(bytes32)', hash)).toBe(false);
    // Under another name it is a new decision, and can be repeated.
    expect((await run('register', both, 'again')).output).toContain('ask why');
    expect((await propose('register', both, 'again')).roles).toEqual(['schedule', 'execute']);
    const one = { appId: APP_ID, composeHash: [COMPOSE] };
    const { output: refusal } = await run('register', one);
    expect(refusal).toMatch(/failed .*has REVOKED this; if you still want it, add --again/);
    expect(refusal).not.toContain('cast send');
    expect((await run('register', { ...one, again: true })).output).toMatch(/has REVOKED this.*cast send/s);
  });

  it('calls no revocation complete whose cancellation was skipped', async () => {
    const { run, propose, importFile, governance } = await startGoverned(generation);
    const versions = { appId: APP_ID, composeHash: [COMPOSE, filled(2)] };
    await propose('register', NEW_VERSION, 'add');
    await run('revoke', versions, 'end');
    await importFile('end-schedule.json');
    await governance.passDelay();
    await importFile('end-execute.json');
    expect(await run('revoke', versions, 'end')).toMatchObject({
      done: false,
      files: [{ role: 'cancel', when: 'now' }],
      output: expect.stringContaining(`${filled(2)} is not listed yet`),
    });
  });

  it('cancels the permission for any device', async () => {
    const { propose, complete, run } = await startGoverned(generation);
    const any = { appId: APP_ID, anyDevice: true };
    await complete('revoke', any);
    await propose('register', any, 'add');
    expect((await propose('revoke', any, 'end')).roles).toEqual(['cancel']);
    expect(await run('revoke', any, 'end')).toMatchObject({ done: true, waiting: [] });

    // That permission would let a revoked device in again.
    const host = { appId: APP_ID, device: [DEVICE] };
    await complete('register', host, 'host');
    await propose('register', any, 'again');
    expect((await run('revoke', host)).roles).toEqual(['cancel', 'schedule', 'execute']);
  });

  it('fails to revoke what was never allowed, and says what is', async () => {
    const { run, complete, filesOnDisk } = await startGoverned(generation);
    const mistake = await run('revoke', { appId: APP_ID, composeHash: [COMPOSE, filled(2)] }, 'wrong');
    expect(mistake).toMatchObject({ status: 1, done: false, files: [] });
    expect(mistake.output).toMatch(
      new RegExp(`failed .*${filled(2)} was never listed[^]*allows +compose hash ${COMPOSE}`),
    );
    expect(filesOnDisk()).toEqual([]);
    expect(spawnSync('sh', { input: `cast() { :; }\n${mistake.output}` }).status, 'a pipe into a shell').toBe(1);
    expect(await run('revoke', IMAGE)).toMatchObject({ status: 1, output: expect.stringContaining('no entry of') });
    await complete('revoke', { appId: APP_ID, composeHash: [COMPOSE], device: [DEVICE], anyDevice: true });
    expect(await run('revoke', { appId: APP_ID, device: [DEVICE] })).toMatchObject({ status: 1 });
  });
});

it('names each waiting change, and when it can run', async () => {
  const { run, governance, kms, chain } = await startGoverned();
  const { timelock } = governance;
  expect((await run('check')).output).toContain(`nothing is waiting in ${timelock}`);
  const stranger = filled(9, 20);
  await governance.schedule(kms, 'addKmsAggregatedMrAtEpochs(uint256,uint256,bytes32)', 0n, 0n, MEASUREMENT);
  await governance.passDelay();
  await governance.schedule(kms, 'transferOwnership(address)', stranger);
  const { timestamp } = await chain.rpc<{ timestamp: Hex }>('eth_getBlockByNumber', 'latest', false);
  await governance.schedule(APP_ID, 'upgradeToAndCall(address,bytes)', stranger, '0x');
  await governance.schedule(timelock, 'updateDelay(uint256)', 0n);
  await governance.schedule(timelock, 'grantRole(bytes32,address)', keccak('PROPOSER_ROLE'), stranger);
  await governance.schedule(kms, 'setGatewayAppId(string)', 'a\ntouch owned');
  await governance.schedule(kms, 'mint(uint256)', 1n);
  await governance.schedule(stranger, 'addOsImageHash(bytes32)', OS_IMAGE);
  const { waiting, status, output } = await run('check');
  expect(waiting.map(({ changes }) => changes.map(({ says }) => says).join())).toEqual([
    `DstackKms: allow KMS measurement ${MEASUREMENT} in root epoch 0`,
    `DstackKms: CHANGE THE OWNER to ${stranger}`,
    `application ${APP_ID}: UPGRADE the contract to the code at ${stranger}, which can change every rule`,
    `timelock ${timelock}: CHANGE THE DELAY to 0 s`,
    `timelock ${timelock}: GRANT THE ROLE proposer to ${stranger}`,
    'DstackKms: name "a\\ntouch owned" as the gateway',
    'DstackKms: make an UNKNOWN CALL (selector 0xa0712d68, 36 bytes)',
    `FOREIGN ADDRESS ${stranger}: make an UNKNOWN CALL (selector 0x06a3ae96, 36 bytes)`,
  ]);
  const time = new Date((Number(timestamp) + 3600) * 1000).toISOString().replace('.000', '');
  expect(waiting.slice(0, 2)).toMatchObject([{ canRunNow: true }, { canRunNow: false, readyAt: time }]);
  expect(output).toMatch(new RegExp(`can run now:[^]*can run from ${time}:`));
  expect(output).not.toContain('nothing is waiting');
  expect(status).toBe(0);
  expect((await run('revoke', IMAGE)).output).toMatch(
    /is not cancelled, and may undo this: DstackKms: CHANGE THE OWNER/,
  );
});

it('executes an operation that was scheduled by hand, but none that does more than was asked', async () => {
  const node = await startGoverned();
  const { run, propose, governance, kms, read } = node;
  await propose('register', { ...IMAGE, mrAggregated: [MEASUREMENT] }, 'more');
  await governance.schedule(kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', 0n, 0n, filled(6));
  const { data } = contractFunction('addOsImageHashAtEpochs(uint256,uint256,bytes32)')(0n, 0n, OS_IMAGE);
  const schedule = contractFunction('schedule(address,uint256,bytes,bytes32,bytes32,uint256)');
  await governance.send([{ to: governance.timelock, data: schedule(kms, 1n, data, ZERO_HASH, ZERO_HASH, 3600n).data }]);
  await governance.passDelay();
  // One operation has another entry too, and one also sends money.
  expect((await run('register', IMAGE)).roles).toEqual(['schedule', 'execute']);
  expect((await propose('register', { osImage: [filled(6)] }, 'hand')).roles).toEqual(['execute']);
  expect(await read(kms, 'allowedOsImages(bytes32)', filled(6))).toBe(true);
  // Before the delay, the script sends nothing.
  await propose('register', IMAGE, 'own');
  expect(await runScript(node, (await run('register', IMAGE)).text)).toBe('');
});

it('pages through a provider that limits searches, and says what it has not seen', async () => {
  const { run, propose, chain, filesOnDisk } = await startGoverned();
  await propose('register', IMAGE, 'add');
  const files = filesOnDisk();
  await chain.rpc('anvil_mine', 350);
  const honest = forwardTo(chain.url);
  let [oldest, isSilent, searches] = [0, false, 0];
  const proxy = await startProxy(async (request) => {
    if (request.method !== 'eth_getLogs') return honest(request);
    const { fromBlock, toBlock } = request.params[0] as Record<string, Hex>;
    if (Number(toBlock) - Number(fromBlock) >= 100) return 413;
    searches++;
    if (Number(fromBlock) >= oldest) return honest(request);
    return isSilent ? { result: [] } : { error: { code: -32_000, message: 'history is not kept' } };
  });
  onTestFinished(proxy.stop);
  const limited = { ...IMAGE, rpcUrl: [proxy.url] };
  expect(await run('revoke', limited)).toMatchObject({ roles: ['cancel'], waitingIsComplete: true });
  // Each page is read once.
  expect(searches).toBe(Math.ceil((Number(await chain.rpc('eth_blockNumber')) + 1) / 100));
  oldest = 150;
  for (isSilent of [false, true]) {
    const revocation = await run('revoke', { ...limited, appId: APP_ID, composeHash: [COMPOSE] }, 'end');
    expect(revocation).toMatchObject({ status: 3, roles: ['schedule', 'execute'], waitingIsComplete: false });
    expect(revocation.output).toMatch(isSilent ? /dropped old events/ : /not searched.*not kept.* no block before 150/);
    expect(revocation.output).not.toMatch(/^# ok|Nothing is left|never listed/m);
    if (!isSilent) continue;
    const check = await run('check', limited);
    expect([check.status, check.output]).toEqual([3, expect.not.stringContaining('nothing is waiting')]);
    expect(await run('register', limited, 'add')).toMatchObject({ status: 3, roles: [] });
    const creation = await run('register', { rpcUrl: [proxy.url], newApp: 'shop', anyDevice: true }, 'shop');
    expect(creation).toMatchObject({ status: 3, roles: [], output: expect.stringContaining('none is created') });
    expect(filesOnDisk()).toEqual(files);
  }
});

it('overwrites no file of a person or of another command, and numbers the files of a second owner', async () => {
  const { run, path, filesOnDisk, chain, kms } = await startGoverned();
  const refused = refusedWith('USAGE', 'exists already');
  writeFileSync(path('x-execute.json'), 'mine');
  await expect(run('register', IMAGE, 'x')).rejects.toEqual(refused);
  expect(filesOnDisk()).toEqual(['x-execute.json']);
  await run('register', IMAGE, 'y');
  await expect(run('register', NEW_VERSION, 'y')).rejects.toEqual(refused);
  // This command has nothing to send.
  expect((await run('register', { appId: APP_ID }, 'y')).output).toContain('y-schedule.json is not from this command');
  // A script that knows only the numbered files deletes those, and uses the name again.
  for (const name of ['y.json', 'y-2.json']) rmSync(path(name));
  await run('register', NEW_VERSION, 'y');
  const text = readFileSync(path('y-schedule.json'), 'utf8');
  expect(text).toContain(filled(2).slice(2));
  writeFileSync(path('y-schedule.json'), text.replace('"value": "0"', '"value": "1"'));
  await expect(run('register', NEW_VERSION, 'y')).rejects.toEqual(refused);

  const [other, appId] = [await Governance.deploy(chain.url, 60), filled(0xb2, 20)];
  await chain.placeApp(kms, appId, COMPOSE);
  await other.takeOver(appId);
  const { files } = await run('register', { ...IMAGE, ...NEW_VERSION, appId }, 'z');
  expect(files.map(({ file, sender }) => [/z-.*/.exec(file)?.[0], sender.includes(other.timelock)])).toEqual([
    ['z-schedule.json', false],
    ['z-schedule-2.json', true],
    ['z-execute.json', false],
    ['z-execute-2.json', true],
  ]);
});

it('lists a device while any is allowed, so that revoking that permission stops no listed machine', async () => {
  const { run, complete, read } = await startGoverned();
  const host = { appId: APP_ID, device: [filled(9)] };
  expect((await run('check', host)).status).toBe(0);
  await complete('register', host, 'host');
  await complete('revoke', { appId: APP_ID, anyDevice: true }, 'only-listed');
  expect(await read(APP_ID, 'allowAnyDevice()')).toBe(false);
  expect(await read(APP_ID, 'allowedDeviceIds(bytes32)', filled(9))).toBe(true);
});
