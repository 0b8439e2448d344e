import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { IMPLEMENTATION_SLOT } from '../../../src/cli/dev/chain/development-chain.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';
import { activateRoot, addRoot, filled } from '../../support/chain/machines.ts';
import { ACCESS_KEY, type Behaviour, forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { collateralWith, type VerifiableMachine } from '../../support/cli/machines.ts';
import { type Options, rootOf, startRegistered } from '../../support/cli/registered-machine.ts';
import { onSocket } from '../../support/running-agent.ts';

const ACCEPTED =
  /^0 SIMULATED, application, operating system and KMS as expected.*; the contract was read just now, at block \d+ of chain 31337$/;
const refused = (code: string, reason = ''): RegExp => new RegExp(`^1 REFUSED ${code}: .*${reason}`);

function saved(machine: VerifiableMachine, name: string, content: string | Uint8Array): string {
  const path = join(machine.agent.directory.path, name);
  writeFileSync(path, content);
  return path;
}

async function proxyUrl(behaviour: Behaviour): Promise<string> {
  const proxy = await startProxy(behaviour);
  onTestFinished(() => proxy.stop());
  return proxy.url;
}

it.for(['epochs', 'old'] as const)('accepts only what contracts of the kind %s list now', async (generation) => {
  const { outcome, chain, kms, appId, version, image } = await startRegistered({ generation });
  expect(await outcome()).toMatch(ACCEPTED);

  await chain.send(appId, 'setAllowAnyDevice(bool)', false);
  expect(await outcome()).toMatch(refused('DEVICE_NOT_REGISTERED'));

  if (generation === 'old') await chain.send(kms, 'removeOsImageHash(bytes32)', image);
  else await chain.send(kms, 'removeOsImageHashAtEpochs(uint256,uint256,bytes32)', 0n, 0n, image);
  expect(await outcome()).toMatch(refused('IMAGE_NOT_REGISTERED'));

  if (generation === 'old') await chain.send(appId, 'removeComposeHash(bytes32)', version);
  else await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  expect(await outcome()).toMatch(refused('VERSION_NOT_REGISTERED', version.slice(2)));
});

it('is a further demand beside other expectations, and asks only about the application that was named', async () => {
  const { outcome, machine, chain, kms, appId, version, run } = await startRegistered();
  const own = { compose: machine.composeFile, osImage: machine.osImage };
  expect(await outcome(own)).toMatch(ACCEPTED);
  expect(await outcome({ compose: saved(machine, 'other.json', '{}') })).toMatch(refused('COMPOSE_HASH_MISMATCH'));
  const expecting = (content: object): string =>
    saved(
      machine,
      'expect.json',
      JSON.stringify({ version: 1, composeHashes: [version], osImages: [machine.osImage], ...content }),
    );
  expect(await outcome({ appId: null, expect: expecting({ appId: appId.slice(2) }) })).toMatch(ACCEPTED);
  expect(await outcome({ expect: expecting({ kmsRoots: [rootOf(7)] }) })).toMatch(refused('KMS_ROOT_MISMATCH'));
  const other = filled(0xa2, 20);
  await chain.placeApp(kms, other, version);
  expect(await outcome({ appId: other })).toMatch(refused('APP_ID_MISMATCH'));
  const empty = await chain.deployKms('epochs');
  expect(await outcome({ contract: empty })).toMatch(refused('APP_NOT_REGISTERED'));

  await chain.send(appId, 'advanceAppEpoch(uint256)', 0n);
  const { lines } = await run(own);
  expect(lines[0]).toMatch(/^REFUSED VERSION_NOT_REGISTERED/);
  expect(lines).toContainEqual(expect.stringMatching(/^ +failed +application/));
});

it('believes no image that the evidence only claims, and no evidence without an application', async () => {
  const { outcome, machine, image } = await startRegistered();
  const others = { mrtd: 'aa'.repeat(48), rtmr0: 'aa'.repeat(48), rtmr1: 'aa'.repeat(48), rtmr2: 'aa'.repeat(48) };
  const knownMeasurements = saved(machine, 'others.json', JSON.stringify({ [image.slice(2)]: [others] }));
  expect(await outcome({ knownMeasurements })).toMatch(refused('IMAGE_HASH_MISMATCH'));
  expect(await outcome({ knownMeasurements: null })).toMatch(refused('IMAGE_NOT_VERIFIABLE'));
  const quote = String((await onSocket(machine.agent, '/GetQuote', { report_data: '01' })).json['quote']);
  expect(await outcome({ file: saved(machine, 'quote.hex', quote) })).toMatch(refused('APPLICATION_NOT_MEASURED'));
});

it('accepts only the current root', async () => {
  const { outcome, node, chain, kms, image } = await startRegistered({ rootEpoch: 1 });
  const ofRoot = (reason: string): RegExp => refused('KMS_ROOT_NOT_REGISTERED', reason);
  const register = async (epoch: number): Promise<void> => {
    await addRoot(node, epoch);
    await chain.send(kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', BigInt(epoch), BigInt(epoch), image);
  };
  expect(await outcome()).toMatch(ofRoot('is not the root of DstackKms'));
  await register(1);
  expect(await outcome()).toMatch(ofRoot('has not activated'));
  await activateRoot(node, 1);
  expect(await outcome()).toMatch(ACCEPTED);
  await chain.rpc('anvil_mine', 70);
  await register(2);
  await activateRoot(node, 2);
  expect(await outcome()).toMatch(ofRoot('has retired'));
  // The finalized block still has root 1.
  expect(await outcome({ blockTag: 'finalized' })).toMatch(ofRoot('has retired'));
});

it('refuses keys of another provider, whatever id that has', async () => {
  const { outcome } = await startRegistered({ provider: 'local' });
  expect(await outcome()).toMatch(refused('KMS_ROOT_NOT_REGISTERED', 'names no KMS'));
});

it('counts an entry once it is finalized, and a revocation at once', async () => {
  const { outcome, chain, appId, version } = await startRegistered();
  const finalized = { blockTag: 'finalized' };
  await chain.rpc('anvil_mine', 70);
  expect(await outcome(finalized)).toMatch(ACCEPTED);
  await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  expect(await outcome(finalized)).toMatch(refused('VERSION_NOT_REGISTERED'));
  await chain.rpc('anvil_mine', 70);
  await chain.send(appId, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  expect(await outcome(finalized)).toMatch(refused('VERSION_NOT_REGISTERED', 'not confirmed yet'));
});

it('refuses a version of an earlier app epoch before the new epoch is finalized', async () => {
  const { outcome, chain, appId } = await startRegistered();
  await chain.rpc('anvil_mine', 70);
  await chain.send(appId, 'advanceAppEpoch(uint256)', 0n);
  expect(await outcome({ blockTag: 'finalized' })).toMatch(refused('VERSION_NOT_REGISTERED'));
});

it('waits for a slow endpoint, so that a stuck one hides no revocation', async () => {
  const { outcome, chain, appId, version } = await startRegistered();
  const honest = forwardTo(chain.url);
  const before = await honest({ method: 'eth_getBlockByNumber', params: ['latest', false] });
  await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  const stuck = await proxyUrl(async (request) => (request.params[0] === 'latest' ? before : honest(request)));
  const slow = await proxyUrl(async (request) => {
    if (request.params[0] === 'latest') await delay(800);
    return honest(request);
  });
  expect(await outcome({ rpcUrl: [stuck, slow, chain.url] })).toMatch(refused('VERSION_NOT_REGISTERED'));
});

it("follows the rules of the application's contract on firmware, platforms and tickets", async () => {
  const { outcome, chain, appId, machine } = await startRegistered();
  const outdated = { collateral: collateralWith(machine, 'OutOfDate', []), accept: ['simulated', 'OutOfDate'] };
  expect(await outcome(outdated)).toMatch(/^0 .*firmware OutOfDate/);
  await chain.send(appId, 'setRequireTcbUpToDate(bool)', true);
  expect(await outcome(outdated)).toMatch(refused('TCB_STATUS_NOT_ACCEPTED', 'contract requires'));
  await chain.send(appId, 'setAllowAnyTeeVariant(bool)', false);
  expect(await outcome()).toMatch(refused('CONTRACT_REFUSED', 'says "TEE variant not allowed"'));
  await chain.send(appId, 'setRequireLaunchTicket(bool)', true);
  expect(await outcome()).toMatch(refused('CONTRACT_REFUSED', 'launch ticket, which a visitor does not have'));
});

it('takes the image of an enclave for its version, and claims nothing about its KMS', async () => {
  const { outcome, chain, kms, appId, image } = await startRegistered({ platform: 'nitro' });
  expect(await outcome()).toMatch(/^0 SIMULATED, application and operating system as expected, KMS not checked/);
  const other = filled(0xa2, 20);
  await chain.placeApp(kms, other, filled(1));
  expect(await outcome({ appId: other })).toMatch(refused('VERSION_NOT_REGISTERED'));
  await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, image);
  expect(await outcome()).toMatch(refused('VERSION_NOT_REGISTERED'));
});

it.for(['gcp-tdx', 'nitro-tpm'] as const)(
  'says that only a vTPM vouches for a listed image on %s',
  async (platform) => {
    const { outcome } = await startRegistered({ platform });
    expect(await outcome()).toMatch(/^0 .*KMS as expected.*vTPM vouches/);
  },
);

it('applies the minimum firmware that DstackKms publishes for SEV-SNP', async () => {
  const { outcome, chain, kms } = await startRegistered({ platform: 'sev-snp' });
  expect(await outcome()).toMatch(ACCEPTED);
  const minimum = [{ cpuid: '00a00f11', bootloader: 255, tee: 255, snp: 255, microcode: 255 }];
  await chain.send(kms, 'setSevSnpTcbRequirements(string)', JSON.stringify(minimum));
  expect(await outcome()).toMatch(refused('TCB_STATUS_NOT_ACCEPTED', 'minimum firmware of DstackKms'));
});

it('reads the chain now, also for saved evidence that is judged at another time', async () => {
  const { outcome, machine, chain, appId, version } = await startRegistered();
  const { json } = await onSocket(machine.agent, '/Attest', { report_data: '01' });
  const file = saved(machine, 'attest.json', JSON.stringify(json));
  // By that time the head would be too old.
  const then = { file, accept: ['simulated', 'recording'], at: String(Math.floor(Date.now() / 1000) + 3600) };
  expect(await outcome(then)).toMatch(
    /^0 .*challenge not checked, connection not checked, judged at .* and not now; the contract was read just now/,
  );
  await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  expect(await outcome(then)).toMatch(refused('VERSION_NOT_REGISTERED'));
});

it('is undecided while the chain is unreachable, stale or disputed, and shows no API key', async () => {
  const { run, outcome, chain, machine } = await startRegistered();
  const honest = forwardTo(chain.url);
  const refusing = await proxyUrl(async () => 401);
  const stale = await proxyUrl(async (request) => {
    const response = await honest(request);
    if (request.method !== 'eth_getBlockByNumber') return response;
    return { result: { ...(response.result as object), timestamp: '0x60000000' } };
  });
  const lying = await proxyUrl(async (request) => (request.method === 'eth_call' ? { result: '0x' } : honest(request)));
  const quoting = await proxyUrl(async ({ http }) => ({ error: { code: -32_000, message: `bad key ${http?.url}` } }));
  const cases = [
    [[refusing], 'does not accept the key'],
    [[stale], 's old'],
    [[chain.url, lying], 'differs from'],
    [[quoting], 'no quorum'],
  ] as const;
  for (const [rpcUrl, reason] of cases) {
    const { status, lines } = await run({ rpcUrl });
    expect(`${status} ${lines[0]}`).toMatch(new RegExp(`^3 UNDECIDED CHAIN_UNAVAILABLE: .*${reason}`));
    expect(lines.join('\n')).not.toMatch(new RegExp(`${ACCESS_KEY}|was read`));
  }
  const own = { compose: machine.composeFile, osImage: machine.osImage, rpcUrl: [refusing] };
  expect(await outcome(own)).toMatch(/^3 UNDECIDED/);
  expect(await outcome({ rpcUrl: [refusing], device: ['ab'.repeat(32)] })).toMatch(refused('DEVICE_MISMATCH'));

  const forwarding = await proxyUrl(honest);
  vi.stubEnv('ETH_RPC_URL', [chain.url, lying, forwarding].join());
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const json of [false, true]) {
    const { status, lines } = await run({ rpcUrl: undefined as never, json });
    expect(status).toBe(0);
    expect(lines.join('\n')).toContain(new URL(forwarding).origin);
    expect(lines.join('\n')).not.toContain(ACCESS_KEY);
  }
});

it('names a mistake in the options before it asks the site', async () => {
  const { json, chain, kms, appId } = await startRegistered();
  const slot = await chain.rpc<Hex>('eth_getStorageAt', kms, IMPLEMENTATION_SLOT, 'latest');
  const missing = undefined as never;
  const mistakes: readonly (readonly [Options, string])[] = [
    [{ chainId: 8453 }, `--chain-id is 8453, but ${new URL(chain.url).origin} serves chain 31337`],
    [{ contract: appId }, 'is not a DstackKms'],
    [{ contract: filled(0x77, 20) }, 'is no contract on chain 31337'],
    [{ contract: `0x${slot.slice(-40)}` }, 'give the address of its proxy'],
    [{ contract: missing }, 'give all of --contract'],
    [{ chainId: missing }, 'give all of --contract'],
    [{ appId: null }, 'give all of --contract'],
    [{ rpcUrl: [`rpc.example/${ACCESS_KEY}`] }, 'entry 1 is not an https URL'],
  ];
  for (const [options, reason] of mistakes) {
    const answer = await json({ ...options, file: 'no-such-file.json' });
    expect(answer).toMatchObject({ code: 'USAGE', reason: expect.stringContaining(reason) as string });
    expect(answer.reason).not.toContain(ACCESS_KEY);
  }
});
