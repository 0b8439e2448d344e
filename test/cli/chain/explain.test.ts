import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it, vi } from 'vitest';
import { argumentsOf, selectorOf } from '../../../src/cli/chain/known-calls.ts';
import { readBatch } from '../../../src/cli/chain/safe-batch.ts';
import { contractFunction, type Hex, ZERO_HASH } from '../../../src/kms/policy/chain/abi.ts';
import { multiSendData } from '../../support/chain/governance.ts';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, COMPOSE, filled, OS_IMAGE } from '../../support/chain/machines.ts';
import { refusedWith } from '../../support/refused-with.ts';

vi.setConfig({ testTimeout: 60_000 });
const STRANGER = filled(9, 20);

it("explains the command's own files from their call data", async () => {
  const { run, propose, path } = await startGoverned();
  const explain = async (name: string) => {
    const { status, output } = await run('check', { explain: path(name) });
    expect(status, output).toBe(0);
    return output;
  };
  await propose('register', { osImage: [OS_IMAGE], newApp: 'shop', anyDevice: true }, 'add');
  expect(await explain('add-send.json')).toMatch(
    /create an application that 0x\w+ owns, with no version yet, any device/,
  );
  expect(await explain('add-schedule.json')).toContain('so this would revert now');
  const image = `- DstackKms: allow OS image ${OS_IMAGE} in root epoch 0`;
  expect(await explain('add-execute.json')).toMatch(new RegExp(`execute operation .* waiting until 20.*\n.*${image}`));
  await run('revoke', { osImage: [OS_IMAGE], appId: APP_ID, composeHash: [COMPOSE] }, 'end');
  expect(await explain('end-cancel.json')).toMatch(new RegExp(`cancel operation .* NOT made:\n.*${image}`));
  writeFileSync(path('lie.json'), readFileSync(path('end-schedule.json'), 'utf8').replace('Sent by', 'Harmless'));
  const scheduling = await explain('lie.json');
  expect(scheduling).toMatch(/schedule operation .* delay of 3600 s.* only its execution/);
  expect(scheduling).toContain(`application ${APP_ID}: revoke compose hash ${COMPOSE} in app epochs 0 to 1`);
  expect(scheduling).not.toContain('Harmless');
});

it('makes what a signer should not sign stand out', async () => {
  const { run, path, kms, chain, governance } = await startGoverned();
  const { timelock } = governance;
  const explain = (transaction: object, chainId = '31337') => {
    writeFileSync(path('file.json'), JSON.stringify({ chainId, transactions: [{ value: '0', ...transaction }] }));
    return run('check', { explain: path('file.json') });
  };
  const fails = (text: string) => ({
    status: 1,
    output: expect.stringMatching(new RegExp(`^# failed .*${text}`, 'm')),
  });
  const { data } = contractFunction('addComposeHashAtEpoch(uint256,bytes32)')(0n, COMPOSE);
  const scheduled = (to: Hex, value: bigint, inner: Hex): Hex =>
    contractFunction('schedule(address,uint256,bytes,bytes32,bytes32,uint256)')(
      to,
      value,
      inner,
      ZERO_HASH,
      ZERO_HASH,
      3600n,
    ).data;
  expect(await explain({ to: APP_ID, data, contractMethod: { name: 'harmless' } })).toMatchObject({ status: 0 });
  expect(await explain({ to: APP_ID, data }, '1')).toMatchObject(fails('ANOTHER CHAIN'));
  expect(await explain({ to: STRANGER, data })).toMatchObject(fails('FOREIGN ADDRESS'));
  expect(await explain({ to: STRANGER, data: scheduled(APP_ID, 0n, data) })).toMatchObject(fails('FOREIGN ADDRESS'));
  expect(await explain({ to: kms, data })).toMatchObject(fails('UNKNOWN CALL'));
  expect(await explain({ to: APP_ID, data: `${data}00` })).toMatchObject(fails('UNKNOWN CALL'));
  expect(await explain({ to: STRANGER, value: '5', data: null })).toMatchObject(fails('SEND 5 WEI'));
  expect(await explain({ to: timelock, value: '5', data: scheduled(APP_ID, 0n, data) })).toMatchObject(
    fails('SEND 5 WEI'),
  );
  expect(await explain({ to: timelock, data: scheduled(APP_ID, 7n, data) })).toMatchObject(fails('SEND 7 WEI'));
  expect(await explain({ to: timelock, data: contractFunction('cancel(bytes32)')(COMPOSE).data })).toMatchObject(
    fails('UNKNOWN'),
  );
  const upgrade = contractFunction('upgradeToAndCall(address,bytes)');
  expect((await explain({ to: kms, data: upgrade(STRANGER, '0x').data })).output).toMatch(/^# warning .*UPGRADE/m);
  expect(await explain({ to: kms, data: upgrade(STRANGER, data).data })).toMatchObject(fails('UPGRADE.*UNKNOWN CALL'));
  await chain.placeApp(kms, STRANGER, COMPOSE);
  expect(await explain({ to: STRANGER, data })).toMatchObject(fails("ANOTHER OWNER'S application"));
  expect(await run('check', { explain: path('file.json'), appId: STRANGER })).toMatchObject({ status: 0 });
  await expect(run('check', { explain: path('none.json') })).rejects.toEqual(refusedWith('USAGE', 'cannot read'));
});

it('explains the multiSend that a wallet shows for a file of several calls', async () => {
  const { run, path, kms, governance } = await startGoverned();
  const add = contractFunction('addOsImageHashAtEpochs(uint256,uint256,bytes32)');
  const data = multiSendData([1, 2].map((byte) => ({ to: kms, data: add(0n, 0n, filled(byte)).data })));
  const explain = (to: Hex) => {
    writeFileSync(
      path('wallet.json'),
      JSON.stringify({ chainId: '31337', transactions: [{ to, value: '0', operation: 1, data }] }),
    );
    return run('check', { explain: path('wallet.json') });
  };
  const { status, output } = await explain(governance.multiSend);
  expect(status, output).toBe(0);
  for (const byte of [1, 2]) expect(output).toContain(`allow OS image ${filled(byte)} in root epoch 0`);
  for (const other of [STRANGER, governance.safe])
    expect(await explain(other)).toMatchObject({ status: 1, output: expect.stringContaining("is NOT Safe's") });
});

it('decodes no strings that overlap', () => {
  const signature = 'setAllowedTeeVariants(string[])';
  const word = (value: number): string => value.toString(16).padStart(64, '0');
  const [count, bytes] = [7000, 250_016];
  const array = `${word(count)}${word(32 * count).repeat(count)}${word(bytes)}${'61'.repeat(bytes)}`;
  const started = performance.now();
  expect(argumentsOf(signature, `${selectorOf(signature)}${word(32)}${array}` as Hex)).toBeNull();
  expect(performance.now() - started).toBeLessThan(1000);
  const names = ['', 'a'.repeat(33), 'b'];
  expect(argumentsOf(signature, contractFunction(signature)(names).data)).toEqual([names]);
});

const ONE_CALL = multiSendData([{ to: STRANGER, data: '0x1234' }]);
const packed = (bytes: string): Hex => contractFunction('multiSend(bytes)')(`0x${bytes}`).data;
const HEADER = `${STRANGER.slice(2)}${'00'.repeat(63)}`;

it.each([
  ['no multiSend of plain calls', { operation: 1, data: packed(`01${HEADER}00`) }],
  ['no multiSend of plain calls', { operation: 1, data: packed(`00${HEADER}02ff`) }],
  ['no multiSend of plain calls', { operation: 1, data: packed(`00${HEADER}00ff`) }],
  ['no multiSend of plain calls', { operation: 1, data: ONE_CALL, value: '1' }],
  ['no multiSend of plain calls', { operation: 2, data: ONE_CALL }],
  ['more than 500 calls', { operation: '1', data: packed(`00${HEADER}00`.repeat(501)) }],
  ['makes the Safe pay somebody', { gasPrice: '1' }],
  ['a contractMethod but no call data', { data: null, contractMethod: { name: 'cancel' } }],
  ['"to" is not an address', { to: 'safe.eth' }],
  ['"data" are not bytes in hex', { data: '0x123' }],
  ['"value" is not a whole number', { value: '0.5' }],
  ['is not a plain call', { operation: 1 }],
])('refuses a file with: %s', (text, fields) => {
  const batch = { chainId: '1', transactions: [{ to: STRANGER, value: '0', data: '0x', ...fields }] };
  expect(() => readBatch(Buffer.from(JSON.stringify(batch)))).toThrow(text);
});
