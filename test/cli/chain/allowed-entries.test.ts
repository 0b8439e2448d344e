import { expect, it } from 'vitest';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, filled } from '../../support/chain/machines.ts';

it.each(['old', 'epochs'] as const)('check lists what %s contracts allow, with what waits', async (generation) => {
  const { run, complete, propose } = await startGoverned(generation);
  const created = { newApp: 'shop', anyDevice: true };
  await propose('register', created, 'create');
  const appId = (await run('register', created)).appId ?? expect.fail('no application was made');
  await complete('register', { appId, composeHash: [filled(2), filled(3)], osImage: [filled(5)] }, 'two');
  await complete('revoke', { appId, composeHash: [filled(2)] }, 'revoke');
  await propose('register', { appId, composeHash: [filled(4)] }, 'waits');

  expect(await run('check', { appId })).toMatchObject({
    status: 0,
    output: expect.stringMatching(new RegExp(`ok +allows +compose hash ${filled(3)}`)),
    allowed: [
      { option: '--compose-hash', value: filled(3), epochs: [0], firstBlock: expect.any(Number) },
      { option: '--compose-hash', value: filled(4), epochs: [], firstBlock: null },
    ],
    allowedIsComplete: true,
  });
  expect(await run('check')).toMatchObject({ allowed: [{ option: '--os-image', value: filled(5), epochs: [0] }] });
  expect(await run('check', { osImage: [filled(5)] })).not.toHaveProperty('allowed');

  // Both were first allowed by one operation.
  await propose('register', { appId, composeHash: [filled(2)] }, 'again');
  const { allowed } = await run('check', { appId });
  const firstBlockOf = (hash: string) => allowed?.find(({ value }) => value === hash)?.firstBlock;
  expect(firstBlockOf(filled(2))).toBe(firstBlockOf(filled(3)));
});

it('check names every application of DstackKms, also one that its factory did not make', async () => {
  const { run, propose } = await startGoverned();
  const created = { newApp: 'shop', anyDevice: true };
  await propose('register', created, 'create');
  const { appId } = await run('register', created);
  expect(await run('check')).toMatchObject({ applications: [APP_ID, appId], allowedIsComplete: true });
  expect(await run('check', { appId: APP_ID })).not.toHaveProperty('applications');
});

it('does not call a list complete whose contract shows no creation', async () => {
  const { run, chain, governance } = await startGoverned();
  const copy = filled(0xab, 20);
  await chain.rpc('anvil_setCode', copy, await chain.rpc('eth_getCode', APP_ID, 'latest'));
  await governance.passDelay();
  const { status, output } = await run('check', { appId: copy });
  expect([status, output]).toEqual([1, expect.stringMatching(/^# warning +app owner +an UNKNOWN owner/m)]);
  // With the slot of its implementation, the proxy is an application.
  const slot = '0x360894a13ba1a3210667c828492db98dca3e2076cc3735a920a3ca505d382bbc';
  await chain.rpc('anvil_setStorageAt', copy, slot, await chain.rpc('eth_getStorageAt', APP_ID, slot, 'latest'));
  await governance.passDelay();
  expect(await run('check', { appId: copy })).toMatchObject({ status: 3, allowed: [], allowedIsComplete: false });
});

it('under a new DstackKms, signers can read changes of the old one and of its applications', async () => {
  const { run, chain, governance, path } = await startGoverned();
  await run('register', { appId: APP_ID, composeHash: [filled(2)], osImage: [filled(5)] }, 'old');
  const contract = await chain.deployKms('epochs');
  const explain = path('old-schedule.json');
  expect((await run('check', { contract, explain })).output).toContain('FOREIGN ADDRESS');
  await governance.takeOver(contract);
  const { status, output } = await run('check', { contract, explain });
  expect([status, output]).toEqual([0, expect.stringContaining('ANOTHER DstackKms of the same owner')]);
  expect(output).toContain(`which this DstackKms does not know: allow compose hash ${filled(2)}`);
});
