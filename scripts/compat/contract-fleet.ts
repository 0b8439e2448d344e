// A fleet under a contract and a timelock, which releases store since 0.8.0. It has a named application whose first version
// is allowed, and whose second waits for its execution. The files that the signers have sent rebuild the chain.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { resolve } from 'node:path';
import { pipeline } from 'node:stream';
import { type Checkout, curl, readJson, type Untyped } from './checkout.ts';
import { type CloudChain, withCloudChain } from './cloud-chain.ts';
import type { Observer } from './fleet.ts';
import { POLICY_ADDRESS, PracticeFleet, replicaTable, until, urlOf, withFleetPorts } from './practice-fleet.ts';

export const UNDER_CONTRACT = 'under-contract';
const FILE = `${UNDER_CONTRACT}/fleet.toml`;
const SENT = `${UNDER_CONTRACT}/sent`;
/** A KMS refuses a chain whose clock is far from its own. */
const DELAY = { first: 0, later: 5 };

interface Site {
  readonly chain: CloudChain;
  readonly workspace: Untyped;
  readonly fleet: PracticeFleet;
  boot(letter: string): Promise<void>;
}

export async function writeContractFleet(release: Checkout): Promise<void> {
  await withSite(release, async (site) => {
    const { chain, fleet } = site;
    const send = async (number: number): Promise<void> => {
      const file = `${UNDER_CONTRACT}/changes/${number}.json`;
      cpSync(file, `${SENT}/${10 + globSync(`${SENT}/*`).length}.json`);
      await chain.importFile(file);
    };
    await writeFleetFile(release, site);
    writeVersion(1);
    for (const [at, letter] of ['a', 'b'].entries()) {
      await fleet.run('apply', 4);
      await send(at + 1);
      await site.boot(letter);
    }
    await until('the fleet', () => fleet.run('apply'));
    await fleet.run('allow web', 4);
    await send(3);
    await fleet.run('allow web');
    writeVersion(2);
    await fleet.run('allow web', 4);
    await send(4);
    await fleet.run('allow web', 4);
    for (const version of [1, 2]) await writeClient(release, site, version);
    await keyOf(fleet, 'web-1');
    await fleet.run('backup');
  });
  // These describe the recording machine.
  for (const name of globSync(`${UNDER_CONTRACT}/*.log`)) rmSync(name);
}

export async function readContractFleet(checkout: Checkout, observer: Observer): Promise<void> {
  const file = await checkout.call('readFleetFile', FILE);
  observer.value('apps.json', await checkout.call('readApps', file));
  observer.value('changes.json', await checkout.call('readChanges', file));
  await withSite(checkout, async (site) => {
    const { chain, fleet } = site;
    for (const sent of globSync(`${SENT}/*`).toSorted()) await chain.importFile(sent);
    for (const letter of 'ab') await site.boot(letter);
    const key = await keyOf(fleet, 'web-1');
    observer.value('the key under a contract', key);
    assert.ok('code' in (await fleet.keyOf('b', 'web-2')));

    const waiting = `${UNDER_CONTRACT}/changes/4.json`;
    const { transactions } = readJson(waiting);
    await observer.command('fleet allow', `web --file ${FILE}`, 4);
    assert.deepEqual(readJson(waiting).transactions, transactions);
    await chain.importFile(waiting);
    await until('the change', () => fleet.run('allow web'));
    assert.deepEqual(await keyOf(fleet, 'web-2'), key);
    observer.value('apps.json after the change', await checkout.call('readApps', file));
  });
}

/** The replicas measure the chain's address, so a relay gives the chain the same one in every run. */
function withSite(checkout: Checkout, work: (site: Site) => Promise<void>): Promise<void> {
  const directory = resolve(UNDER_CONTRACT);
  return withFleetPorts(() =>
    withCloudChain(checkout, DELAY, async (chain) => {
      const workspace = await checkout.call('createWorkspace', directory, { kms: 0, agent: 0 }, Date.now() / 1000);
      const host = new (await checkout.load('PracticeHost'))(directory);
      const boot = async (letter: string): Promise<void> => {
        const machines: Untyped[] = await checkout.call('readMachines', { directory });
        await host.boot(machines.find(({ name }) => name === `kms-${letter}`));
      };
      const relay = createServer((caller) =>
        pipeline(caller, connect(Number(new URL(chain.url).port), '127.0.0.1'), caller, () => undefined),
      );
      await once(relay.listen(Number(POLICY_ADDRESS.split(':')[1]), '127.0.0.1'), 'listening');
      try {
        await work({ chain, workspace, fleet: new PracticeFleet(UNDER_CONTRACT, checkout), boot });
      } finally {
        await host.close();
        relay.close();
      }
    }),
  );
}

async function writeFleetFile(release: Checkout, { chain, workspace }: Site): Promise<void> {
  const device = createHash('sha256').update(await release.call('developmentPpid', workspace.seed));
  const head: string = await release.call('practiceFile', resolve(UNDER_CONTRACT), '', urlOf('a'));
  const governance = `roots_url = "https://example.com/roots"
timelock = { address = "${chain.timelock}", delay = "${DELAY.later}s" }`;
  const policy = `auth_api.type = "chain"
auth_api.insecure_allow_few_providers = true
auth_api.chain = { rpc_urls = ["http://${POLICY_ADDRESS}"], kms_contract = "${chain.contract}", chain_id = 31337, block_tag = "latest" }`;
  const text = head
    .replace(/^policy = .*/m, governance)
    .replace(/^auth_api.*/m, policy)
    .replace('[machine]', `$&\ndevice = "${device.digest('hex')}"`);
  const app = '\n[app.web]\ncompose = "web/docker-compose.yaml"\n';
  writeFileSync(FILE, text + replicaTable('a') + replicaTable('b') + app);
  mkdirSync(`${UNDER_CONTRACT}/web`);
  const image = Buffer.from(workspace.image).toString('hex');
  writeFileSync(`${UNDER_CONTRACT}/web/dstack-app.toml`, `production.os_images = ["${image}"]\n`);
}

function writeVersion(version: number): void {
  const image = `example.com/web@sha256:${String(version).repeat(64)}`;
  writeFileSync(`${UNDER_CONTRACT}/web/docker-compose.yaml`, `services:\n  main:\n    image: ${image}\n`);
}

async function writeClient(release: Checkout, { workspace }: Site, version: number): Promise<void> {
  const folder = `${UNDER_CONTRACT}/apps/web/${version}`;
  const app = {
    appId: readJson(`${folder}/expect.json`).appId.replace(/^0x/, ''),
    composeHash: createHash('sha256')
      .update(readFileSync(`${folder}/app-compose.json`))
      .digest('hex'),
  };
  const { temp_ca_cert: cert, temp_ca_key: key } = JSON.parse(await curl(`-kf ${urlOf('a')}/prpc/GetTempCaCert?json`));
  const { machineOf, attestedPair } = await release.import('dist/src/cli/dev/clients.js');
  const pair = await attestedPair(machineOf(workspace, app), { cert, key });
  writeFileSync(`${UNDER_CONTRACT}/clients/web-${version}.pem`, pair.cert);
  writeFileSync(`${UNDER_CONTRACT}/clients/web-${version}.key`, pair.key);
}

/** A replica sees a new block only after a moment. */
async function keyOf(fleet: PracticeFleet, client: string): Promise<object> {
  let answer = {};
  await until(`the key of ${client}`, async () => assert.ok('key' in (answer = await fleet.keyOf('b', client))));
  return answer;
}
