import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.js';
import { createKmsApp } from '../../src/app/kms/kms.js';
import { checkConfig } from '../../src/cli/config/check.js';
import { checkKms } from '../../src/cli/kms/check/command.js';
import { kmsWeaknesses } from '../../src/kms/config/weaknesses.js';
import { weaknessLine } from '../../src/daemon/config/weakness.js';
import { SILENT } from '../../src/lib/log/log.js';
import { createAgentDirectory } from '../support/agent-directory.js';
import { dstack } from '../support/bin/run-dstack.js';
import { attestedClient, clock, configOf, createWorkspace, machineOf, testApp } from '../support/development-kms.js';
import { portOf } from '../support/recorded-kms.js';

const idsOf = (weaknesses: readonly { id: string }[]): string[] => weaknesses.map(({ id }) => id);

function fileOf(content: unknown): string {
  const path = join(createWorkspace().directory, 'file.json');
  writeFileSync(path, JSON.stringify(content));
  return path;
}

it('a KMS does not start under the profile when its default audit directory cannot be written', async () => {
  const workspace = createWorkspace();
  const core = { profile: 'strict', accept: idsOf(kmsWeaknesses(configOf(workspace))), cert_dir: fileOf({}) };
  const warned: string[] = [];
  const log = { ...SILENT, warn: (_: object, message: string) => void warned.push(message) };
  await expect(createKmsApp(configOf(workspace, core), { log }).start()).rejects.toThrow('weakness unsynced-audit-log');
  expect(warned).toEqual([expect.stringContaining(`${core.cert_dir} is not a folder`)]);
  const { json } = await checkKms(fileOf({ core: { ...workspace.core, ...core } }), {});
  expect(json).toMatchObject({
    checks: expect.arrayContaining([expect.objectContaining({ subject: 'key directory', status: 'failed' })]),
    weaknesses: expect.not.arrayContaining([expect.objectContaining({ id: 'unsynced-audit-log' })]),
  });
});

it('a KMS shows one list in its log, both checks, its status and its metrics, and starts only if all are accepted', async () => {
  const made = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const workspace = { ...made, core: { ...made.core, onboard, auth_api: { type: 'dev' } } };
  const found = kmsWeaknesses(configOf(workspace));
  const [first = '', ...others] = idsOf(found);
  const strict = (accept: string[]) => ({ profile: 'strict', accept });
  const file = (more: object): string => fileOf({ core: { ...workspace.core, ...more } });
  await expect(createKmsApp(configOf(workspace, strict(others))).start()).rejects.toThrow(`weakness ${first}: `);
  await expect(checkConfig('kms', file(strict(others)), {})).rejects.toThrow(`weakness ${first}: `);
  const refused = await checkKms(file(strict(others)), {});
  expect([refused.status, refused.text[0]]).toEqual([1, expect.stringMatching(/failed .*list its id in core.accept$/)]);
  for (const { text, warnings = text, json } of [
    await checkConfig('kms', file({}), {}),
    await checkKms(file({}), {}),
  ]) {
    expect(json).toMatchObject({ weaknesses: found });
    expect(warnings).toEqual(expect.arrayContaining(found.map(weaknessLine)));
  }

  const lines = found.map((weakness) => weaknessLine({ ...weakness, accepted: true }));
  const logged: string[] = [];
  const log = { ...SILENT, info: (_: object, line: string) => void logged.push(line) };
  const app = createKmsApp(configOf(workspace, strict(idsOf(found))), { clock, log });
  onTestFinished(() => app.stop(0));
  await app.start();
  expect(logged).toEqual(expect.arrayContaining(lines));
  const { stdout } = await dstack(['kms', 'status', '--config', file({})]);
  expect(String(stdout).split('\n')).toEqual(expect.arrayContaining(lines));
  const client = await attestedClient(portOf(app), machineOf(testApp('any')));
  onTestFinished(() => client.close());
  const metrics = String((await client.get('/metrics')).body);
  expect(metrics.match(/(?<=^dstack_weakness\{id=").*(?=",accepted="true"\} 1$)/gm)).toEqual(idsOf(found));
}, 60_000);

it('an agent starts under the profile only if all are accepted', async () => {
  const made = createAgentDirectory();
  onTestFinished(() => made.remove());
  const start = (accepted: string[]) => {
    const config = made.config();
    const app = createGuestAgentApp({ ...config, core: { ...config.core, profile: { isStrict: true, accepted } } });
    onTestFinished(() => app.stop(0));
    return app.start();
  };
  await expect(start([])).rejects.toThrow(/default.core.accept\n {2}weakness simulated-evidence/);
  expect((await start(['simulated-evidence'])).internal).not.toBeNull();
});
