// The remedy for a stolen key of the policy service, with the keys that a thief gets as the oracle. The tests run in order.
import { copyFileSync, cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { type PolicyService, startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { attestedPair, machineOf } from '../../../src/cli/dev/clients.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { PracticeHost } from '../../../src/cli/dev/practice-host.ts';
import { type Machine, readMachines } from '../../../src/cli/fleet/folder/machines.ts';
import { editPolicy, setRevision } from '../../../src/cli/policy/edit.ts';
import { certificateIn, issueCertificate } from '../../support/deploy/policy-certificates.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { type Practice, startPractice } from '../../support/fleet/practice.ts';
import { instanceOf, policyCommand, version } from '../../support/policy-database.ts';
import { postgres } from '../../support/postgres.ts';
import { TlsClient } from '../../support/tls-client.ts';

vi.setConfig({ testTimeout: 600_000 });
const KEY = /^[0-9a-f]{64}$/;
const [FOREIGN, NEW_VERSION] = ['66'.repeat(32), 'ab'.repeat(32)];
let practice: Practice;
let operator: Operator;
let port: number;
let service: PolicyService | undefined;
let firstKey: string;

beforeAll(async () => {
  practice = await startPractice('new file');
  operator = new Operator(practice);
  port = await sparePort();
});
afterAll(async () => {
  await service?.stop();
  await practice?.close();
});

const at = (...names: string[]): string => join(practice.directory, ...names);

const CA = 'secrets/policy-ca';

/** Issues a certificate in a new folder, under a copy of the CA or of the spare of another. */
function issueUnder(from: string, which: 'ca' | 'spare-ca', to: string): void {
  for (const kind of ['key', 'pem']) cpSync(at(from, CA, `${which}.${kind}`), at(to, CA, `ca.${kind}`));
  issueCertificate(at(to));
}

/** Makes the service's address lead to this policy, under the certificate in that folder. */
async function serve(folder: string, policy = practice.policyFile): Promise<void> {
  await service?.stop();
  const tls = certificateIn(at(folder));
  service = await startPolicyService({ policy, host: '127.0.0.1', port, tls });
}

function pin(...files: string[]): void {
  const pins = files.map((file) => readFileSync(at(file), 'utf8')).join('');
  const lines = `auth_api.webhook.url = "https://127.0.0.1:${port}"\nauth_api.webhook.ca = """\n${pins}"""\n`;
  operator.edit(/^auth_api\.webhook\.url[^]*?(?=^identity|^backup)/m, lines);
}

/** The steps of the manual: the spare in `from` becomes the CA in `to`, and gets a new spare. */
async function moveToSpare(from: string, to: string): Promise<void> {
  issueUnder(from, 'spare-ca', to);
  await serve(to);
  pin(`${to}/pins.pem`);
}

const machine = (name: string): Machine =>
  [...readMachines(practice), ...readMachines(practice, 'retired')].find((one) => one.name === name) as Machine;

/** The application's key that a booting machine with this code gets from that KMS, or the refusal. */
async function keyOf(name: string, composeHash: string): Promise<string> {
  const call = (identity: ConstructorParameters<typeof TlsClient>[1], method: string, message = {}) => {
    const client = new TlsClient(Number(new URL(machine(name).url).port), identity);
    return client
      .call(method, message)
      .then((answer) => answer.json())
      .finally(() => client.close());
  };
  const { temp_ca_cert: cert, temp_ca_key: key, error: early } = await call(null, 'GetTempCaCert');
  if (cert === undefined) return String(early);
  const guest = machineOf(practice.workspace, { appId: APP.appId, composeHash });
  const identity = await attestedPair(guest, { cert: String(cert), key: String(key) });
  const answer = await call(identity, 'GetAppKey', { api_version: 1, vm_config: practice.workspace.vmConfig });
  return String(answer['k256_key'] ?? answer['error']);
}

/**
 * The host starts a retired machine from its disk, and routes every KMS to the thief's service. That serves a policy
 * which allows the thief's code, under the certificate in `folder`.
 * @param policy a copy from the time when the machine was allowed
 * @returns what the thief gets from the retired machine, and from a present one
 */
async function loot(retired: string, present: string, folder: string, policy: string): Promise<string[]> {
  await editPolicy(at(policy), (forged) => {
    forged.add(['apps', APP.appId, 'composeHashes'], FOREIGN);
    forged.add(['kms', 'mrAggregated'], String(machine(present).measurement));
    setRevision(forged, forged.number + 1000);
  });
  await serve(folder, at(policy));
  const host = new PracticeHost(practice.directory);
  try {
    await host.boot(machine(retired));
    return [await keyOf(retired, FOREIGN), await keyOf(present, FOREIGN)];
  } finally {
    await host.close(0);
  }
}

const codes = async (): Promise<string[]> =>
  JSON.parse(await operator.run('status --json')).findings.map(({ code }: { code: string }) => code);

it('new pins alone leave the present key to the thief of a CA, and the commands say so', async () => {
  issueCertificate(at('first'));
  await serve('first');
  pin('first/pins.pem');
  operator.edit(/^identity\..*/m, '');
  practice.addReplicas('a');
  await operator.run('apply', 4);
  await practice.deploy('a');
  await operator.run('apply');
  await operator.allowApp();
  copyFileSync(practice.policyFile, at('first-policy.json'));

  await moveToSpare('first', 'second');
  practice.addReplicas('b', 'c');
  expect(await operator.run('apply', 4)).toMatch(/^Warning: .* has dropped a CA that is pinned by a\..*--leaked/);
  await practice.deploy('b', 'c');
  expect(await operator.run('status', 1)).toMatch(/stolen, run `dstack fleet rotate --leaked` in place of the next/);
  practice.removeReplicas('a');
  await operator.run('apply');
  await practice.stop('a');
  await operator.run('backup');
  expect(await codes()).toContain('PINS_CHANGED');
  firstKey = await keyOf('b', APP.composeHash);
  expect(firstKey).toMatch(KEY);

  issueUnder('first', 'ca', 'thief');
  expect(await loot('a', 'b', 'thief', 'first-policy.json')).toEqual([firstKey, expect.not.stringMatching(KEY)]);
});

it("after the manual's steps, neither that thief nor the thief of a server's key gets a new key", async () => {
  cpSync(at('second/policy-server'), at('server-thief/policy-server'), { recursive: true });
  copyFileSync(practice.policyFile, at('second-policy.json'));
  const OF_FLEET = ['fleet.toml', 'kms-ca.pem', 'machines', 'retired', 'roots', 'secrets'];
  for (const name of OF_FLEET) cpSync(at(name), at('colleague', name), { recursive: true });

  await moveToSpare('second', 'third');
  practice.removeReplicas('b', 'c');
  practice.addReplicas('d', 'e');
  await operator.run('rotate --leaked', 4);
  await practice.deploy('d', 'e');
  await operator.run('rotate --leaked --activate', 4);
  await Promise.all(['b', 'c'].map((name) => practice.stop(name)));
  await operator.editPolicy(`allow --app-id ${APP.appId} --compose-hash ${NEW_VERSION}`);
  await operator.run('rotate --leaked --revoke');
  expect(await operator.run('status')).not.toContain('dropped a CA');
  const newKey = await keyOf('d', NEW_VERSION);
  expect(newKey).toMatch(KEY);
  expect(newKey).not.toBe(firstKey);

  const onlyOldKey = [firstKey, expect.not.stringMatching(KEY)];
  expect(await loot('a', 'd', 'thief', 'first-policy.json')).toEqual(onlyOldKey);
  expect(await loot('b', 'd', 'server-thief', 'second-policy.json')).toEqual(onlyOldKey);
  await serve('third');
  await expect.poll(() => keyOf('d', NEW_VERSION), { timeout: 60_000 }).toBe(newKey);

  // A colleague's folder from before the theft must not send them to the leaked machines.
  for (const name of OF_FLEET) rmSync(at(name), { recursive: true });
  cpSync(at('colleague'), practice.directory, { recursive: true });
  expect(await operator.run('status', 1)).toMatch(/get their folder in place of all these steps\.\n(.*\n)*Next:/);
});

it("an instance that trusts only the spare believes no database with the stolen database's key", async (context) => {
  const server = await postgres(context);
  const present = (folder: string): Promise<void> => {
    const copied = (name: string): string =>
      server.file(name, readFileSync(at(folder, 'policy-server/service', name), 'utf8'));
    return server.configure({ ssl: 'on', ssl_cert_file: copied('cert.pem'), ssl_key_file: copied('key.pem') });
  };
  const trusting = (file: string) => instanceOf(`${server.url()}?sslmode=verify-full&sslrootcert=${at(file)}`);
  writeFileSync(at('empty.json'), '{}');
  await policyCommand(`import ${at('empty.json')} --policy ${server.url()}`);
  await present('first');
  const [before, after] = await Promise.all([trusting('first/pins.pem'), trusting(`first/${CA}/spare-ca.pem`)]);
  expect([await before.decide(version(0)), await after.decide(version(0))]).toEqual(['refused', 503]);
  await present('second');
  await expect.poll(() => after.decide(version(0)), { timeout: 30_000 }).toBe('refused');
});
