import { afterEach, beforeEach, expect, it } from 'vitest';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import { runScript } from '../../support/chain/cast.ts';
import { addRoot, APP_ID, COMPOSE, DEVICE, filled, MEASUREMENT, OS_IMAGE } from '../../support/chain/machines.ts';
import { startTestChain, type TestChain } from '../../support/chain/test-chain.ts';
import { refusedWith } from '../../support/refused-with.ts';

const VERSION = { appId: APP_ID, composeHash: [COMPOSE] };
const MACHINE = { ...VERSION, osImage: [OS_IMAGE] };
let node: TestChain;

beforeEach(async () => {
  node = await startTestChain();
  await addRoot(node, 0);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
  await runScript(node, (await run('register', MACHINE)).text);
});
afterEach(() => node.stop());

async function run(action: ChainAction, options: ChainOptions) {
  const chain = { contract: node.kms, chainId: 31_337, blockTag: 'latest' };
  const result = await runChainCommand(action, { ...chain, ...options }, { ETH_RPC_URL: node.chain.url });
  return { ...result, output: result.text.join('\n') };
}
const says = (status: number, text: string | RegExp) => ({ status, output: expect.stringMatching(text) });

it('fails while the contract denies a machine whose entries are all listed', async () => {
  await node.chain.send(APP_ID, 'setAllowAnyOsImage(bool)', false);
  for (const options of [MACHINE, VERSION, { appId: APP_ID }])
    expect(await run('check', options)).toMatchObject(says(1, /failed +decision .*OS image not allowed by app/));
  const registration = await run('register', MACHINE);
  expect(registration).toMatchObject(says(1, 'OS image not allowed by app'));
  expect(registration.output).not.toContain('Nothing is left to send');

  await node.chain.send(APP_ID, 'addOsImageHashAtEpoch(uint256,bytes32)', 0n, OS_IMAGE);
  expect(await run('check', MACHINE)).toMatchObject(
    says(0, `ok +decision +the version ${COMPOSE} on the OS image ${OS_IMAGE} is allowed\n`),
  );
});

it('needs one of the images that it finds, and each image that is named', async () => {
  const osImage = [filled(0x77), OS_IMAGE];
  await runScript(node, (await run('register', { osImage })).text);
  await node.chain.send(APP_ID, 'setAllowAnyOsImage(bool)', false);
  await node.chain.send(APP_ID, 'addOsImageHashAtEpoch(uint256,bytes32)', 0n, OS_IMAGE);
  expect(await run('check', VERSION)).toMatchObject({ status: 0 });
  expect(await run('check', { ...VERSION, osImage })).toMatchObject(says(1, `on the OS image ${osImage[0]} is denied`));
});

it('names the platforms that pass, and says when it cannot ask', async () => {
  await node.chain.send(APP_ID, 'setRequireTcbUpToDate(bool)', true);
  expect(await run('check', MACHINE)).toMatchObject(says(0, 'only on tdx, gcp-tdx, sev-snp\n'));
  await node.chain.send(APP_ID, 'setRequireLaunchTicket(bool)', true);
  expect(await run('check', MACHINE)).toMatchObject(says(0, /warning +decision +not checked/));
});

it('asks about a KMS too', async () => {
  const kms = { osImage: [OS_IMAGE], mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE] };
  await runScript(node, (await run('register', kms)).text);
  expect(await run('check', kms)).toMatchObject(says(0, `the KMS ${MEASUREMENT} is allowed`));
  await node.chain.send(node.kms, 'setAllowAnyTeeVariant(bool)', false);
  expect(await run('check', kms)).toMatchObject(says(1, 'TEE variant not allowed'));
});

it("activates no app epoch that lacks one of the application's own OS images", async () => {
  await node.chain.send(APP_ID, 'setAllowAnyOsImage(bool)', false);
  await node.chain.send(APP_ID, 'addOsImageHashAtEpoch(uint256,bytes32)', 0n, OS_IMAGE);
  const activation = { ...VERSION, appEpoch: 1, activate: true, freshDisk: true };
  await expect(run('register', activation)).rejects.toEqual(refusedWith('REFUSED', 'addOsImageHashAtEpoch'));
  await node.chain.send(APP_ID, 'addOsImageHashAtEpoch(uint256,bytes32)', 1n, OS_IMAGE);
  await runScript(node, (await run('register', activation)).text);
  expect(await run('check', MACHINE)).toMatchObject({ status: 0 });
});
