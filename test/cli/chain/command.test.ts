import { X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import { OWNER } from '../../../src/cli/dev/chain/development-chain.ts';
import { contractFunction, type Hex, ZERO_ADDRESS } from '../../../src/kms/policy/chain/abi.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRootCa } from '../../../src/lib/x509/profiles.ts';
import { runScript } from '../../support/chain/cast.ts';
import {
  activateRoot,
  addRoot,
  APP_ID,
  COMPOSE,
  DEVICE,
  filled,
  MACHINE,
  MEASUREMENT,
  OS_IMAGE,
  steppedPolicy,
} from '../../support/chain/machines.ts';
import { forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../support/chain/test-chain.ts';
import { openLog, releaseTo } from '../../support/kms/audit-log.ts';
import { vectorText } from '../../support/recorded-kms.ts';
import { refusedWith } from '../../support/refused-with.ts';

const VERSION = { appId: APP_ID, composeHash: [COMPOSE] };
const IMAGE = { osImage: [OS_IMAGE] };
let node: TestChain;
let folder: string;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'chain-'));
  node = await startTestChain();
  await addRoot(node, 0);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
});
afterEach(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

async function run(action: ChainAction, options: ChainOptions) {
  const result = await runChainCommand(
    action,
    { contract: node.kms, chainId: 31_337, blockTag: 'latest', ...options },
    { ETH_RPC_URL: node.chain.url },
  );
  return { ...result, output: result.text.join('\n') };
}

const send = async (action: ChainAction, options: ChainOptions) => runScript(node, (await run(action, options)).text);
const says = (status: number, text: string) => ({ status, output: expect.stringContaining(text) });
const refuses = (action: ChainAction, options: ChainOptions, text: string, code = 'REFUSED') =>
  expect(run(action, options)).rejects.toEqual(refusedWith(code, text));

function rootsFile(byte: number): string {
  const path = join(folder, 'roots.json');
  writeFileSync(path, JSON.stringify({ ca_pubkey: filled(byte, 91), k256_pubkey: filled(byte, 33) }));
  return path;
}

it('prepares and activates epochs, and revokes in every row, prepared ones too', { timeout: 60_000 }, async () => {
  const later = steppedPolicy(node.settings);
  const next = { ...IMAGE, mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE], rootEpoch: 1 };
  await send('register', IMAGE);
  const root = { ...next, roots: rootsFile(1), evidenceUrl: "https://kms.example/it's/$(false)" };
  for (const action of ['register', 'check'] as const) await refuses(action, root, 'add --insecure-unverified');
  await refuses('register', { ...IMAGE, root: [root.roots] }, 'need its file in --roots', 'USAGE');
  await send('register', { ...root, insecureUnverified: true });
  await expect(run('register', { rootEpoch: 1, activate: true })).rejects.toThrow('--activate needs');
  await send('register', { ...next, ...VERSION, appEpoch: 1, activate: true, freshDisk: true });
  expect(await later().authorizeApp(MACHINE, 'app_get_key')).toMatchObject({ epochs: { rootEpoch: 1, appEpoch: 1 } });
  await refuses('register', { ...next, rootEpoch: 0, activate: true }, 'only root epoch 2 can be activated');
  await refuses('register', { ...VERSION, appEpoch: 0, activate: true }, 'epochs do not go back');
  await refuses('register', { appId: APP_ID, appEpoch: 2, activate: true }, 'needs the --compose-hash', 'USAGE');
  await refuses('register', { ...VERSION, appEpoch: 3 }, 'takes entries up to epoch 2');
  await send('register', { ...VERSION, appEpoch: 2 });
  expect(await run('revoke', VERSION)).toMatchObject(says(0, 'in app epoch 0, 1, 2'));
  expect(await run('revoke', VERSION)).toMatchObject(says(0, '# They lose mutual TLS'));
  expect((await run('revoke', { mrAggregated: [MEASUREMENT] })).output).not.toContain('mutual TLS');
  await send('revoke', VERSION);
  await node.chain.send(APP_ID, 'advanceAppEpoch(uint256)', 1n);
  for (const appEpoch of [0, 1, 2])
    await expect(later().authorizeApp(MACHINE, 'app_get_key', { appEpoch })).rejects.toThrow('Compose hash');
  await send('revoke', IMAGE);
  for (const rootEpoch of [0, 1])
    await expect(later().authorizeKms(MACHINE, 'kms_serve', { rootEpoch })).rejects.toThrow('OS image');
});

function deployTimelock(): Promise<Hex> {
  const { bytecode } = createRequire(import.meta.url)(
    '@openzeppelin/contracts/build/contracts/TimelockController.json',
  ) as { bytecode: Hex };
  return node.chain.deploy(bytecode, 'uint256,address[],address[],address', 3600n, [OWNER], [OWNER], ZERO_ADDRESS);
}

const wait = () => node.chain.rpc('evm_increaseTime', 3600).then(() => node.chain.rpc('anvil_mine'));

it("goes through OpenZeppelin's timelock, by cast and by Safe batches", { timeout: 60_000 }, async () => {
  const { chain, kms } = node;
  const timelock = await deployTimelock();
  await chain.send(kms, 'transferOwnership(address)', timelock);
  expect(await run('check', {})).toMatchObject(says(1, 'has not accepted the ownership'));
  await send('check', {});
  expect((await run('check', {})).output).not.toMatch(/^cast/m);
  await wait();
  await send('check', {});
  const { status, output: owners } = await run('check', {});
  expect(status).toBe(0);
  expect(owners).toMatch(/^# warning +owner /m);
  expect(owners).toContain(`(a timelock of 3600 s) [proposer ${OWNER} (a single key); no administrator]`);

  // The third needs another salt than the first.
  for (const [index, action] of (['register', 'revoke', 'register'] as const).entries()) {
    const { output } = await run(action, { ...IMAGE, safe: join(folder, `${index}.json`) });
    expect(output.includes('keys are released until')).toBe(action === 'revoke');
    for (const name of [`${index}.json`, `${index}-2.json`]) {
      const batch = JSON.parse(readFileSync(join(folder, name), 'utf8')) as { transactions: { to: Hex; data: Hex }[] };
      expect(batch).toMatchObject({ chainId: '31337', meta: { checksum: expect.stringMatching(/^0x\w{64}$/) } });
      for (const { to, data } of batch.transactions) await chain.transact({ to, data });
      await wait();
    }
    expect((await run('check', IMAGE)).status).toBe(action === 'revoke' ? 1 : 0);
  }
  await expect(run('revoke', { ...IMAGE, safe: join(folder, '0.json') })).rejects.toThrow('exists already');
  await refuses('revoke', { ...IMAGE, safe: join(folder, 'missing/0.json') }, 'cannot write', 'USAGE');
});

it('registers no file that names two root CAs', async () => {
  const [one, other] = [1, 2].map((fill) => {
    const key = new P256Key(new Uint8Array(32).fill(fill));
    const pem = certificatePem(issueRootCa(key, { notBefore: 1_700_000_000, notAfter: 1_900_000_000 }));
    return { ca_pubkey: Buffer.from(key.spki).toString('hex'), ca_cert: pem };
  }) as [{ ca_pubkey: string; ca_cert: string }, { ca_pubkey: string; ca_cert: string }];
  const roots = join(folder, 'roots.json');
  const register = (fields: object) => {
    writeFileSync(roots, JSON.stringify({ k256_pubkey: filled(2, 33), ...fields }));
    const evidenceUrl = 'https://kms.example/root.json';
    return run('register', { rootEpoch: 1, roots, evidenceUrl, insecureUnverified: true, ...IMAGE });
  };
  for (const genuine of [one, { ca_cert: one.ca_cert }])
    expect((await register(genuine)).output).toContain(one.ca_pubkey);
  for (const forged of [{ ...one, ca_cert: other.ca_cert }, { ca_cert: `${other.ca_cert}${one.ca_cert}` }])
    await expect(register(forged)).rejects.toThrow('names more than one root CA');
});

it('says what no transaction of its own can mend', async () => {
  expect(await run('check', { roots: rootsFile(0) })).toMatchObject(says(0, 'in root epoch 0'));
  expect(await run('check', { roots: rootsFile(7) })).toMatchObject(says(1, 'differ from those of the contract'));
  expect(await run('revoke', { appId: APP_ID, device: [DEVICE] })).toMatchObject(says(1, 'still gets keys'));
  expect(await run('revoke', { ...VERSION, appId: filled(9, 20) })).toMatchObject(says(1, 'no contract'));
  expect(await run('revoke', { ...VERSION, appId: node.kms })).toMatchObject(says(1, 'no such list'));
  await node.chain.rpc('anvil_mine', 31);
  expect(await run('check', { ...VERSION, blockTag: 'safe' })).toMatchObject(says(1, 'not confirmed yet'));
  await node.chain.send(node.kms, 'setAppImplementation(address)', ZERO_ADDRESS);
  expect(await run('register', { ...IMAGE, composeHash: [COMPOSE], anyDevice: true })).toMatchObject({
    ...says(1, 'setAppImplementation'),
    json: { transactions: [] },
  });
  await expect(run('revoke', { appId: APP_ID })).rejects.toMatchObject({ code: 'USAGE' });
  await expect(run('check', { chainId: 1 })).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  expect(await run('register', { composeHash: [COMPOSE] })).toMatchObject(says(1, 'one --device or --any-device'));
  for (const epoch of [1, 2]) await addRoot(node, epoch);
  await refuses('revoke', { rootEpoch: 1 }, 'withdraw root epoch 2 first');
});

it('cancels what a timelock has scheduled of a revoked entry, or says that it could not look', async () => {
  const { chain, kms } = node;
  const timelock = await deployTimelock();
  await chain.rpc('anvil_impersonateAccount', timelock);
  await chain.rpc('anvil_setBalance', timelock, '0xffffffffffffffff');
  for (const to of [kms, APP_ID]) {
    await chain.send(to, 'transferOwnership(address)', timelock);
    await chain.transact({ from: timelock, to, data: contractFunction('acceptOwnership()')().data });
  }
  const other = { osImage: [filled(6)] };
  for (const entry of [IMAGE, other]) await send('register', entry);
  await wait();

  const honest = forwardTo(chain.url);
  const proxy = await startProxy(async (request) =>
    request.method === 'eth_getLogs' ? { error: { code: -32_602, message: 'range too large' } } : honest(request),
  );
  onTestFinished(proxy.stop);
  expect((await run('revoke', { ...IMAGE, rpcUrl: [proxy.url] })).output).toMatch(/not searched.*range too large/);
  proxy.behaviour = async (request) => {
    const answer = await honest(request);
    if (request.method === 'eth_getLogs')
      for (const log of answer.result as { topics: Hex[] }[]) log.topics[1] = '0x01';
    return answer;
  };
  expect((await run('revoke', { ...IMAGE, rpcUrl: [proxy.url] })).output).toMatch(/not searched.*malformed answer/);
  const answering = (signature: string, value: number) => {
    const { data } = contractFunction(signature)();
    const result = `0x${value.toString(16).padStart(64, '0')}`;
    proxy.behaviour = async (request) => (JSON.stringify(request.params).includes(data) ? { result } : honest(request));
    return { rpcUrl: [proxy.url] };
  };
  await refuses('revoke', { ...VERSION, ...answering('currentAppEpoch()', 1024) }, 'has more than 1024 epochs');
  const ownerless = { composeHash: [COMPOSE], anyDevice: true, ...answering('owner()', 0) };
  expect(await run('register', ownerless)).toMatchObject(says(1, 'a new one needs --owner'));

  const { transactions } = (await run('register', IMAGE)).json as { transactions: [{ to: Hex; data: Hex }] };
  expect(await run('revoke', IMAGE)).toMatchObject(says(0, "'cancel(bytes32)'"));
  await send('revoke', IMAGE);
  await expect(chain.transact({ to: transactions[0].to, data: transactions[0].data })).rejects.toThrow('revert');
  expect((await run('revoke', IMAGE)).json).toMatchObject({ transactions: [] });
  expect((await run('register', other)).json).toMatchObject({ transactions: [{ waitSeconds: 0 }] });
  // Its own scheduled removal is left alone.
  await send('revoke', VERSION);
  expect((await run('revoke', VERSION)).output).not.toContain('cancel');
});

it('calls an account with delegated code a single key', async () => {
  await node.chain.rpc('anvil_setCode', OWNER, `0xef0100${(await deployTimelock()).slice(2)}`);
  await node.chain.rpc('anvil_mine');
  expect(await run('check', {})).toMatchObject(says(0, '(a single key, with delegated code)'));
  expect((await run('register', IMAGE)).output).not.toContain('timelock');
});

it("names the event that has an application's id, and registers no other contract", async () => {
  const { output, text } = await run('register', { composeHash: [COMPOSE], anyDevice: true });
  const topic = /AppDeployedViaFactory \((0x\w{8})/.exec(output)?.[1];
  const id = new RegExp(`"${topic}\\w+","0x0{24}(\\w{40})"`).exec(await runScript(node, text))?.[1];
  expect(await run('check', { ...VERSION, appId: `0x${id}` })).toMatchObject({ status: 0 });
  for (const appId of [await deployTimelock(), node.kms])
    expect(await run('register', { appId })).toMatchObject({
      ...says(1, 'is not the contract of an application'),
      json: { transactions: [] },
    });
});

it.each(['cert_dir', 'keyring_dir'])('activates only the root that is in %s, and withdraws another', async (key) => {
  const pem = vectorText('kms/dir/root-ca.crt');
  const directory = key === 'cert_dir' ? folder : join(folder, 'epochs/1');
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'root-ca.crt'), pem);
  writeFileSync(join(folder, 'root-epoch'), '1');
  const config = join(folder, 'kms.toml');
  writeFileSync(config, stringify({ core: { [key]: folder, auth_api: { type: 'chain', chain: node.settings } } }));
  const next = {
    ...IMAGE,
    mrAggregated: [MEASUREMENT],
    kmsDevice: [DEVICE],
    rootEpoch: 1,
    activate: true,
    freshDisk: true,
  };
  await addRoot(node, 1);
  expect(await run('register', next)).toMatchObject(says(0, 'no key directory was compared'));
  for (const roots of [{}, { roots: rootsFile(1) }])
    expect(await run('register', { ...next, config, ...roots })).toMatchObject({
      ...says(1, 'revoke --root-epoch 1 prints popRootEpoch'),
      json: { transactions: [] },
    });
  await expect(run('revoke', { ...IMAGE, rootEpoch: 1 })).rejects.toThrow('is not retired');
  await send('revoke', { rootEpoch: 1 });
  expect(await run('revoke', { rootEpoch: 1 })).toMatchObject(says(0, 'is not registered'));
  expect(await run('revoke', { rootEpoch: 2 })).toMatchObject(says(1, 'no registration of it was found'));
  const ca = new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
  await node.chain.send(node.kms, 'registerRootEpoch(bytes,bytes,string)', `0x${ca}`, filled(2, 33), 'https://x/');
  await send('register', { ...next, config });
  await expect(run('revoke', { rootEpoch: 1 })).rejects.toThrow('has been activated');
});

it('warns of what the next root epoch lacks, and closes a retired one', async () => {
  const { audit } = await openLog(join(folder, 'audit'));
  const release = releaseTo('an application');
  await audit.append(release).finally(() => audit.close());
  const inUse: Hex = `0x${release.admission.bootInfo.osImageHash}`;
  const config = join(folder, 'kms.toml');
  writeFileSync(config, stringify({ core: { cert_dir: folder, auth_api: { type: 'chain', chain: node.settings } } }));
  await send('register', { osImage: [inUse, filled(9)], mrAggregated: [MEASUREMENT] });
  await addRoot(node, 1);
  const next = { osImage: [filled(9)], mrAggregated: [MEASUREMENT], kmsDevice: [DEVICE], rootEpoch: 1 };
  expect(await run('register', next)).toMatchObject(says(0, 'no audit log was read'));
  expect(await run('register', { ...next, config })).toMatchObject(says(0, `${inUse} is in use`));
  expect(await run('register', { ...next, mrAggregated: [filled(8)] })).toMatchObject(
    says(0, 'no KMS that serves now'),
  );
  const whole = { ...next, osImage: [inUse, filled(9)], config, activate: true, freshDisk: true };
  expect((await run('register', whole)).output).not.toMatch(/is in use|serves now|no audit log/);
  expect(await run('register', whole)).toMatchObject(says(0, `send their pin: ${release.admission.bootInfo.appId}`));
  await send('register', whole);
  await send('revoke', { osImage: [inUse], rootEpoch: 0 });
  expect(await run('revoke', { osImage: [inUse] })).toMatchObject(says(0, `${inUse} in root epoch 1\n`));
});

it('warns of an entry that earlier epochs lack', async () => {
  const version = { appId: APP_ID, composeHash: [filled(2)], appEpoch: 1 };
  expect(await run('register', { ...version, activate: true, freshDisk: true })).toMatchObject(
    says(0, 'is not in app epoch 0'),
  );
  const { output } = await run('register', { ...VERSION, appEpoch: 1, activate: true, freshDisk: true });
  expect(output).not.toContain('is not in');
  expect(output).toMatch(/is in app epoch 0 too. After a leak that is unsafe[^]*deploy it on fresh disks/);
  expect((await run('register', version)).output).not.toContain('unsafe');
  await addRoot(node, 1);
  await activateRoot(node, 1);
  await send('register', IMAGE);
  expect(await run('check', IMAGE)).toMatchObject(says(0, 'is not in root epoch 0, so it serves no application'));
});
