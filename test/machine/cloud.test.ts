// One whole life of a fleet in the cloud, in order, by docs/guides/cloud.md. The oracle is the keys that KMSs release.
// FLEET_SEED draws the order of the later jobs, and kills commands.
import { createHash, X509Certificate } from 'node:crypto';
import { connect } from 'node:net';
import { Code, createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { A_KEY, GUIDE, HOLDERS, Operator } from '../support/cloud-guide/operator.ts';
import { Invariants } from '../support/cloud-guide/invariants.ts';
import { Thief } from '../support/cloud-guide/thief.ts';
import { drawFrom } from '../support/fleet/draws.ts';
import { callAgent, IMAGE_SOCKET, SERVICE_SOCKET } from '../support/machine/agent-service.ts';
import type { Guest } from '../support/machine/guest.ts';
import { CHECKOUT } from '../support/machine/laptop.ts';
import { blocksOf, examplesOf } from '../support/page.ts';

const ISSUER = 'https://tokens.example.com';
const [AGENT, WEB] = ['dstack-dstack-agent-1', 'dstack-web-1'];
const PATIENTLY = { timeout: 120_000, interval: 500 };
const REFUSED = { error: expect.any(String) };
const pick = process.env['FLEET_SEED'] === undefined ? null : drawFrom(Number(process.env['FLEET_SEED']));

let operator: Operator;
let invariants: Invariants;
/** The running version of the workload, its key, and the epoch of that key's root. */
let [version, key, rootEpoch] = ['', '', 0];
beforeAll(async () => {
  operator = await Operator.start();
  invariants = new Invariants(operator);
  operator.people.check = () => invariants.check();
  if (pick !== null) operator.people.patience = () => pick(0, 0, 0, 0, 1, 2, 4, 8);
});
afterAll(() => operator.cloud.stop());

const fleet = (words: string, until?: RegExp, repeated = words): Promise<string> =>
  operator.people.finish(`dstack fleet ${words}`, until, `dstack fleet ${repeated}`);

const machines = async (): Promise<string[]> =>
  (await operator.run("gcloud compute instances list --format=json | jq -r '.[].name' | sort")).split('\n');

async function expectWorkloadToShowKey(): Promise<void> {
  const shown = await operator.run(
    'curl -sS --retry 30 --retry-delay 1 --retry-all-errors http://web.example.com:8080',
  );
  expect(shown.split('\n').at(-1)).toBe(createHash('sha256').update(key).digest('hex'));
}

it('the guide has twelve commands up to the key of a workload, and five more for an enclave', () => {
  const commands = (from: string, to: string) => blocksOf(GUIDE, from, to).flatMap(examplesOf);
  const toKey = commands('Prepare the workstation', 'Upgrade the workload').map(({ command }) => command);
  expect(toKey.findIndex((command) => command.endsWith(' deploy')) + 1).toBe(12);
  const ofEnclave = commands('Run an enclave', 'Google has moved a replica');
  expect(ofEnclave.filter(({ command }) => !toKey.includes(command))).toHaveLength(5);
});

it('the set-up takes no delay, and ends with a backup that each holder can open', async () => {
  const { run } = operator;
  await operator.prepare();
  const { status, text } = await operator.people.once('C_KEY=mistyped dstack fleet apply');
  expect([status, text]).toEqual([1, expect.stringMatching(/no machine is described.*no vote from.*c\.example\.com/s)]);
  // A machine without keys follows a correction of the file, even once it is deployed.
  operator.edit('fleet.toml', 'us-central1-a', 'us-central1-f');
  await fleet('apply', /Deployed kms-1/);
  operator.edit('fleet.toml', 'us-central1-f', 'us-central1-a');
  await operator.within(0, () => operator.follow('Set the fleet up', 'Run a workload'));
  expect(operator.cloud.google.instance('kms-1').placement.zone).toBe('us-central1-a');
  for (const holder of HOLDERS)
    await run(`dstack kms verify-backup $(ls backups/*/backup.json | tail -1) --identity ~/${holder}.key \\
      --expected-root $(jq -r .k256_pubkey roots/0.json)`);
  expect(await fleet('apply')).not.toMatch(/Running|Change|Deploy/);
  expect(await run('grep -rlF -e $A_KEY -e $B_KEY -e $C_KEY . || true')).toBe('');
  expect(await run("gcloud storage objects list gs://ours-dstack --format='value(name)'")).not.toContain('-shared');
});

it('an outage of a zone is not taken for the loss of its machine', async () => {
  const { unreachableZones } = operator.cloud.google;
  unreachableZones.add('us-central1-a');
  onTestFinished(() => unreachableZones.clear());
  for (const command of ['apply', 'status']) {
    const { status, text } = await operator.people.once(`dstack fleet ${command}`);
    expect([status, text]).toEqual([3, expect.stringContaining('us-central1-a is unreachable')]);
  }
  await operator.run('dstack fleet apply --without kms-1');
});

it("the first version takes no delay, brings the file's delay, and gets no key on a stranger's host", async () => {
  const { cloud, run } = operator;
  await operator.within(0, () => operator.follow('Run a workload', 'Upgrade the workload'));
  key = await cloud.google.instance('web').getKey('my-api-key');
  await expectWorkloadToShowKey();
  expect(await run("cast call $TIMELOCK 'getMinDelay()(uint256)' --rpc-url $RPC")).toMatch(/^172800\b/);
  expect(await cloud.bootOnStrangersHost('web')).toEqual(REFUSED);
  await run('dstack fleet status');
});

it('an upgrade keeps the key, and it and the revocation take one delay each', async () => {
  const [old = ''] = operator.versions;
  const first = await Thief.steal(operator, 'kms-1', old);
  expect(await first.askAsWorkload('kms-1')).toHaveProperty('k256_key');
  const file = 'web/docker-compose.yaml';
  operator.edit(file, '/var/run/dstack.sock:/run/dstack/dstack.sock', 'dstack:/run/dstack:ro');
  operator.append(file, operator.excerpt('Upgrade the workload', 'yaml'));
  await operator.within(2, () => operator.follow('Upgrade the workload', 'Run an enclave'));
  await expectWorkloadToShowKey();
  expect(await operator.bootErrorOf(old)).toContain('Compose hash not allowed');
  version = String(operator.versions.at(-1));
  invariants.revoked.push(first);
});

describe('the workload on its stock image', () => {
  const guest = (): Guest => operator.cloud.google.instance('web').guest;
  const keyAt = async (socket: string): Promise<unknown> =>
    (await callAgent(guest(), socket, 'GetKey', { path: 'my-api-key' }))['key'];
  const spiffeId = async (): Promise<unknown> => (await callAgent(guest(), SERVICE_SOCKET, 'GetSvid'))['spiffe_id'];
  const inspect = (container: string, field: string): Promise<string> =>
    guest().run(`docker inspect --format '{{${field}}}' ${container}`);
  let id: string;

  function byGrpc(socket: string) {
    const nodeOptions = { createConnection: () => connect(guest().path(socket)) };
    return createClient(GuestAgent, createGrpcTransport({ baseUrl: 'http://localhost', nodeOptions }));
  }

  async function expectKeyAndIdentity(): Promise<void> {
    await expect.poll(() => keyAt(SERVICE_SOCKET), PATIENTLY).toBe(key);
    await expect.poll(spiffeId, PATIENTLY).toBe(id);
  }

  it("gets the same key by gRPC, which the image's agent does not speak", async () => {
    expect(await keyAt(IMAGE_SOCKET)).toBe(key);
    expect(hex((await byGrpc(SERVICE_SOCKET).getKey({ path: 'my-api-key' })).key)).toBe(key);
    await expect(byGrpc('/run/dstack.sock').getKey({ path: 'a' })).rejects.toMatchObject({ code: Code.Unimplemented });
  });

  it('gets an SVID and a token, only from the service', async () => {
    await expect.poll(spiffeId, PATIENTLY).toMatch(new RegExp(`/app/${guest().deployment.appId}$`));
    const svid = await callAgent(guest(), SERVICE_SOCKET, 'GetSvid');
    id = String(svid['spiffe_id']);
    expect(new X509Certificate(String(svid['certificate'])).subjectAltName).toContain(`URI:${id}`);
    const { token } = await callAgent(guest(), SERVICE_SOCKET, 'GetToken', { audience: 'vault' });
    const claims: unknown = JSON.parse(Buffer.from(String(token).split('.')[1] ?? '', 'base64url').toString());
    expect(claims).toMatchObject({ iss: ISSUER, sub: id, aud: ['vault'] });
    for (const method of ['GetSvid', 'GetToken'])
      await expect(callAgent(guest(), IMAGE_SOCKET, method)).rejects.toThrow(`Service not found: ${method}`);
  });

  it('has its key and identity again after its agent is killed', async () => {
    await guest().run(`kill -KILL ${await inspect(AGENT, '.State.Pid')}`);
    await expect.poll(() => inspect(AGENT, '.RestartCount'), PATIENTLY).toBe('1');
    await expectKeyAndIdentity();
  });

  it('has its key while the KMS is away, and its identity when that returns', async () => {
    const rule = 'DOCKER-USER --protocol tcp --dport 12001 --jump REJECT';
    await guest().run(`iptables --insert ${rule} && docker restart ${AGENT}`);
    await expect.poll(() => keyAt(SERVICE_SOCKET), PATIENTLY).toBe(key);
    await expect(spiffeId()).rejects.toThrow('NOT_READY');
    await guest().run(`iptables --delete ${rule}`);
    await expectKeyAndIdentity();
  });

  it('recovers from a reboot in which it starts before its agent', async () => {
    // The engine then starts only the application, and Compose the agent later.
    await guest().run(`docker update --restart no ${AGENT}`);
    expect(await guest().reboot()).toEqual([]);
    const [web, agent] = await Promise.all([WEB, AGENT].map((name) => inspect(name, '.State.StartedAt')));
    expect(Date.parse(String(web))).toBeLessThan(Date.parse(String(agent)));
    await expectWorkloadToShowKey();
    await expectKeyAndIdentity();
  });
});

it('an enclave gets a key of its own after one delay', async () => {
  operator.append('fleet.toml', operator.excerpt('Run an enclave', 'toml'));
  await operator.run(`cp -r $CLONE/build/image agent
    dstack relay --allow kms-a.example.com:12001 --allow kms-b.example.com:12001 &>relay.log &
    until grep -qs . relay.log; do sleep 0.1; done`);
  await operator.within(1, () => operator.follow('Run an enclave', 'Google has moved a replica'));
  const got = await operator.cloud.keyOf('signer');
  expect(got).toEqual(A_KEY);
  expect(got).not.toEqual({ key });
});

async function move(): Promise<void> {
  const [name] = operator.replicas;
  expect(await operator.cloud.google.moveToAnotherHost(name)).toBe('');
  await operator.untilReady(name, /does not list the device of this KMS.* 503$/s);
  expect(await operator.within(1, () => fleet('apply'))).toContain(`allow the present host of ${name}`);
  await operator.untilReady(name);
}

async function cancel(): Promise<void> {
  operator.append('web/docker-compose.yaml', '# The signers do not want this.\n');
  const asked = await fleet('allow web', /Waiting for the timelock/);
  await operator.cancelChange();
  await operator.cloud.chain.passDelay();
  expect(await fleet('apply')).not.toContain('Change ');
  expect(await operator.bootErrorOf(String(/allow web@(\w+)/.exec(asked)?.[1]))).toContain('Compose hash not allowed');
}

async function changeFirmware(): Promise<void> {
  const { cloud, replicas: locked } = operator;
  const pcr0 = cloud.google.changeFirmware();
  for (const name of locked) expect(await cloud.google.restart(name)).toContain('Failed to open encrypted data disk');
  operator.replaceReplicas();
  const setting = operator.excerpt('Google has changed its firmware', 'toml').replace('<new value>', pcr0);
  operator.edit('fleet.toml', '[settings.core]\n', `[settings.core]\n${setting}`);
  const command = `apply --without ${locked.join(' --without ')}`;
  await operator.within(1, () => fleet(command, /Change \d+: remove/));
  expect(await cloud.keyOf('web')).toEqual({ key });
  await operator.within(1, () => fleet(command, /delete the retired machine/));
  expect((await operator.people.once('dstack fleet status')).text).toMatch(
    /^ +gcloud compute instances delete \S+ \S+ \S+$/m,
  );
  await operator.within(0, () => fleet(command));
  expect(await machines()).toEqual([...operator.replicas, 'web']);
}

async function rotate(): Promise<void> {
  const { cloud, run } = operator;
  const printed = await operator.within(2, async () => {
    await fleet('rotate', /rotate --activate/);
    await fleet('allow web --fresh-disk', /rotate --activate/);
    await run('mkdir -p ~/published && cp -r issuer/tokens.example.com/. ~/published');
    // A leak has revoked the enclave.
    if (invariants.stolen === null)
      await fleet('rotate --activate', /signer would go on with the keys of the earlier root.*Build it again/);
    return fleet('rotate --activate --without signer', undefined, 'apply --without signer');
  });
  expect((await operator.people.once('dstack fleet status')).text).toContain('web has got no keys of the current root');
  version = await operator.deploy(printed);
  const { guest } = cloud.google.instance('web');
  const getKey = (epochs = {}) => callAgent(guest, SERVICE_SOCKET, 'GetKey', { path: 'my-api-key', ...epochs });
  await expect.poll(() => getKey({ root_epoch: rootEpoch, app_epoch: 0 }), PATIENTLY).toMatchObject({ key });
  const rotated = String((await getKey())['key']);
  expect(rotated).not.toBe(key);
  [key, rootEpoch] = [rotated, rootEpoch + 1];
  expect(await run(`ls -d backups/*-root-${rootEpoch} | wc -l`), 'before and after the activation').toBe('2');
}

async function leak(): Promise<void> {
  const { cloud } = operator;
  const thief = await Thief.steal(operator, operator.replicas[1], version);
  invariants.stolen = { thief, key: (await thief.askAsWorkload(operator.replicas[1]))['k256_key'] };
  expect(invariants.stolen.key).toBeDefined();
  const status = async (): Promise<string> => (await operator.people.once('dstack fleet status')).text;
  const publish = (folder: string) => operator.run(`mkdir -p ~/published && cp -r ${folder}/. ~/published`);
  await operator.run(
    `dstack kms issuer --kms-url https://kms-a.example.com:12001 --root-ca kms-ca.pem --output leaked`,
  );
  await publish('leaked');
  operator.replaceReplicas();
  const printed = await operator.within(2, async () => {
    await fleet('rotate --leaked', /rotate --leaked --activate/, 'apply');
    expect(await status()).not.toMatch(/point kms-a|firewall/);
    await fleet('allow web', /rotate --leaked --activate/);
    return fleet('rotate --leaked --activate', undefined, 'apply');
  });
  for (const kms of operator.replicas) {
    expect(await thief.askAsWorkload(kms)).toMatchObject(REFUSED);
    expect(await thief.askAsKms(kms)).toMatchObject(REFUSED);
  }
  expect(await cloud.keyOf('signer')).toEqual(REFUSED);
  expect(await status()).toMatch(/web has got only keys of a leaked root.*still publishes a token key/s);
  await publish('issuer/tokens.example.com');
  expect(await status()).not.toContain('still publishes');
  version = await operator.deploy(printed);
  const after = await cloud.google.instance('web').getKey('my-api-key');
  expect({ key: after }).toEqual(A_KEY);
  expect(after).not.toBe(key);
  [key, rootEpoch] = [after, rootEpoch + 1];
  await operator.within(0, () => fleet('apply'));
  expect(await machines()).toEqual([...operator.replicas, 'web']);
}

const jobs = Object.entries({
  'a replica that Google has moved serves again after one delay': move,
  'a version whose change the signers have cancelled gets no key': cancel,
  'after new firmware has locked every disk, new replicas give the same key after one delay': changeFirmware,
  'a rotation takes two delays, and the workload can still get its earlier key': rotate,
  'a leak takes two delays, and the thief of the root gets no new key': leak,
});
while (jobs.length > 0)
  for (const [title, job] of jobs.splice(pick?.(...jobs.keys()) ?? 0, 1)) it(title, { timeout: 900_000 }, job);

it("an enclave's image has what its start script needs, and holds the application back without keys", async () => {
  const builder = await operator.cloud.terminal(CHECKOUT);
  await builder.follow('docs/guides/aws.md', { to: 'A site in a Nitro Enclave' });
  // `agent.toml` is not filled in, so the agent ends.
  const started = await builder.run('docker run --rm my-enclave /usr/bin/start-with-agent echo started 2>&1; true');
  expect(started).toContain('key_provider_id');
  expect(started).not.toMatch(/started|No such file/);
});
