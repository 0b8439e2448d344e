// One fleet with a policy file, in order. Each step depends on what an earlier command has left in the folder.
import { cpSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { machineOf } from '../../../src/cli/dev/clients.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { APP, Operator, proofKeyOfApp } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { RELEASING } from '../../support/kms/releasing-methods.ts';
import { version } from '../../support/policy-database.ts';
import { TlsClient } from '../../support/tls-client.ts';

vi.setConfig({ testTimeout: 300_000 });
const practice = await startPractice('new file');
afterAll(() => practice.close());
const operator = new Operator(practice);
const at = (name: string): string => join(practice.directory, name);
const [STAYING, ADDED] = ['11'.repeat(20), '22'.repeat(20)];
const allow = (appId: string, number: number) =>
  operator.editPolicy(`allow --app-id ${appId} --compose-hash ${version(number)}`);

async function fetchSvid(name: string): Promise<unknown> {
  const client = new TlsClient(operator.portOf(name), null);
  const bundle = (await client.call('GetIdentityBundle', {})).json();
  const machine = machineOf(practice.workspace, APP);
  await machine.emitEvent?.('system-ready', new Uint8Array());
  const challenge = Buffer.from(String(bundle['challenge']), 'hex');
  const request = await RELEASING['KMS.IssueSvid'].request({ machine, challenge, proofKey: proofKeyOfApp(practice) });
  const fields = Object.entries(request).map(([key, bytes]) => [key, hex(bytes)]);
  const answer = await client.call('IssueSvid', Object.fromEntries(fields)).finally(() => client.close());
  return answer.json();
}

it('an activation waits for the agents, and keeps a move', async () => {
  operator.edit(/^identity\..*/m, '');
  practice.addReplicas('a', 'b');
  await operator.run('apply', 4);
  await practice.deploy('a');
  await operator.run('apply', 4);
  await practice.deploy('b');
  await operator.run('apply');
  await operator.allowApp();
  await allow(STAYING, 1);
  await operator.run('backup');
  await operator.run('rotate', 4);
  await operator.editPolicy(`move --app-id ${APP.appId} --fresh-disk`);
  await allow(ADDED, 2);
  expect(await fetchSvid('b')).toHaveProperty('certificate');
  expect(await operator.key(operator.portOf('b')), 'a call without a pin').toMatch(/^[0-9a-f]{64}$/);
  cpSync(at('audit'), at('colleague'), { recursive: true });
  const report = await operator.run('status');
  expect(report).not.toContain('would strand');
  expect(report).toMatch(new RegExp(`were moved.*${APP.appId}`));

  const { text } = await operator.start('rotate --activate', (line) => line.startsWith('Waiting'));
  expect(text).toMatch(/Waiting \d+ seconds/);
  expect(operator.policy.currentRootEpoch).toBeUndefined();
  const record = JSON.parse(readFileSync(at('app-epochs.json'), 'utf8'));
  record.preparation.held.since -= 120_000;
  writeFileSync(at('app-epochs.json'), JSON.stringify(record));
  expect(await operator.run('rotate --activate')).not.toContain('Waiting');
  const stays = [APP.appId, STAYING, ADDED].map((appId) => operator.policy.apps[appId].rootEpoch);
  expect(stays).toEqual([undefined, 0, 0]);
});

it('a later backup fetches the log of a machine that was down when a leaked root was replaced', async () => {
  await operator.editPolicy(`revoke --compose-hash ${APP.composeHash}`);
  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  await operator.run('rotate --leaked', 4);
  await practice.deploy('c', 'd');
  await operator.run('rotate --leaked', 4);
  await practice.stop('b');
  const recordOf = (folder: string): object => JSON.parse(readFileSync(at(`${folder}/machine.json`), 'utf8'));
  const record = recordOf('machines/a');
  expect(await operator.run('rotate --leaked --activate', 4)).toContain('`dstack fleet backup` fetches that log');
  expect(recordOf('retired/a')).toEqual({ ...record, logEnds: expect.any(Object) });
  await operator.run('rotate --leaked --revoke');
  expect(operator.policy.leakedComposeHashes, 'only b has served that version').not.toContain(APP.composeHash);

  // The host finds a machine's files only in machines/.
  renameSync(at('retired/b'), at('machines/b'));
  await practice.deploy('b');
  renameSync(at('machines/b'), at('retired/b'));
  expect(await operator.run('backup')).toContain(`had the leaked keys: ${APP.composeHash}`);
  await operator.run('rotate --leaked --revoke');
  expect(operator.policy.leakedComposeHashes).toContain(APP.composeHash);
  rmSync(at('unchecked-leak-root.json'));
  await allow(ADDED, 3);
  await operator.run(`rotate --leaked --app ${ADDED} --to 1`);
  await operator.run('status');
});

it("a colleague's earlier copy of a retired machine's log is known as partial", async () => {
  renameSync(at('audit/a'), at('whole'));
  renameSync(at('colleague/a'), at('audit/a'));
  expect(await operator.run('status', 3)).toContain('lacks the last audit records of a.');
  const command = `rotate --leaked --app ${ADDED} --to 2`;
  expect(await operator.run(command)).toContain('lacks the last audit records of a.');
  expect(globSync(at('unchecked-leak-*'))).toHaveLength(1);
  rmSync(at('audit/a'), { recursive: true });
  renameSync(at('whole'), at('audit/a'));
  expect(await operator.run(command)).not.toContain('lacks');
  await operator.run('status');
});
