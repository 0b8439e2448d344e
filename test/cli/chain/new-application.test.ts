import { describe, expect, it, vi } from 'vitest';
import { nameMarker } from '../../../src/cli/chain/known-calls.ts';
import { bytecode, OWNER } from '../../../src/cli/dev/chain/development-chain.ts';
import { type AbiValue, type Hex, ZERO_ADDRESS, ZERO_HASH } from '../../../src/kms/policy/chain/abi.ts';
import { runScript } from '../../support/chain/cast.ts';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, DEVICE, filled, OS_IMAGE } from '../../support/chain/machines.ts';

vi.setConfig({ testTimeout: 60_000 });
const FACTORY = 'deployAndRegisterApp(address,bool,bool,bool,bytes32,bytes32)';
const SHOP = { newApp: 'shop', anyDevice: true };

describe.each(['old', 'epochs'] as const)('%s contracts', (generation) => {
  it('creates an application once, by its name or by its first version', async () => {
    const node = await startGoverned(generation);
    const { run, propose, complete, governance, filesOnDisk } = node;
    expect(await propose('register', SHOP, 'shop')).toMatchObject({ appId: null, files: [{ role: 'send' }] });
    const { appId, output, done } = await run('register', SHOP, 'shop');
    expect([appId, done, filesOnDisk()]).toEqual([expect.stringMatching(/^0x\w{40}$/), true, []]);
    expect(output).toContain(`${appId} exists already, and belongs to ${governance.timelock}`);
    await complete('revoke', { appId: appId as Hex, anyDevice: true });
    expect((await run('register', { newApp: 'shop', device: [DEVICE] })).appId).toBe(appId);

    const versioned = { osImage: [OS_IMAGE], composeHash: [filled(2)], device: [DEVICE] };
    expect((await propose('register', versioned, 'first')).roles).toEqual(['schedule', 'execute', 'send']);
    await governance.passDelay();
    expect(await propose('register', versioned, 'first')).toMatchObject({
      roles: ['execute'],
      appId: expect.stringMatching(/^0x/),
    });

    // A KMS advises this with the id that the machine has, which no contract has.
    expect(await run('check', { ...versioned, appId: filled(9, 20) })).toMatchObject({
      status: 1,
      roles: [],
      output: expect.stringContaining('you have made this application as'),
    });

    // Any funded key may send the creation.
    const other = { ...SHOP, newApp: 'other' };
    await runScript(node, (await run('register', other)).text);
    expect(await run('register', other)).toMatchObject({
      done: true,
      appId: expect.not.stringContaining(String(appId)),
    });
  });

  it("takes no stranger's contract for ours, and is not blocked by one", async () => {
    const { run, propose, governance, chain, kms } = await startGoverned(generation);
    const { timelock } = governance;
    const marker = nameMarker('shop');
    const make = async (...args: AbiValue[]) => (await chain.send(kms, FACTORY, ...args)).logs[0]?.address as Hex;
    await make(timelock, false, false, true, filled(9), marker);
    await make(timelock, false, false, false, ZERO_HASH, marker);
    await make(timelock, true, false, true, ZERO_HASH, marker);
    await make(timelock, false, true, true, ZERO_HASH, marker);
    await make(timelock, false, false, true, DEVICE, marker);
    await make(timelock, false, false, false, marker, DEVICE);
    await governance.takeOver(await make(OWNER, false, false, true, ZERO_HASH, marker));
    for (const options of [SHOP, { newApp: 'shop', device: [DEVICE] }])
      expect(await run('register', options)).toMatchObject({
        appId: null,
        roles: ['send'],
        output: expect.stringContaining("may be a stranger's"),
      });
    const [creation] = (await run('register', SHOP, 'shop')).transactions;
    const own = (await governance.send([{ to: kms, data: creation?.data ?? '0x' }])).logs[0]?.address;
    await make(timelock, false, false, true, ZERO_HASH, marker);
    expect(await propose('register', SHOP, 'shop')).toMatchObject({ appId: own, done: true });
  });
});

it('sets an implementation where there is none, and then creates the application', async () => {
  const { run, propose, governance, chain, kms, read } = await startGoverned();
  const code = await chain.deploy(bytecode('EpochApp'));
  expect(await run('register', { appImplementation: code })).toMatchObject({
    status: 1,
    output: expect.stringContaining('replaces none'),
  });
  const unset = await governance.schedule(kms, 'setAppImplementation(address)', ZERO_ADDRESS);
  await governance.passDelay();
  await unset();
  expect(await run('register', SHOP)).toMatchObject({
    status: 1,
    output: expect.stringContaining('--app-implementation'),
  });
  for (const appImplementation of [APP_ID, filled(9, 20), await chain.deploy(bytecode('EpochKms'))])
    expect(await run('register', { appImplementation })).toMatchObject({ status: 1, roles: [] });
  const both = { ...SHOP, appImplementation: code };
  await propose('register', both, 'code');
  await governance.passDelay();
  for (const role of ['execute', 'send']) expect((await propose('register', both, 'code')).roles).toEqual([role]);
  const { appId } = await run('register', both, 'code');
  expect(await read(kms, 'registeredApps(address)', appId ?? ZERO_ADDRESS)).toBe(true);
});
