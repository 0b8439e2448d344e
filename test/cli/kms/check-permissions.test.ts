import { spawnSync } from 'node:child_process';
import { chmodSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, type TestContext } from 'vitest';
import { DSTACK } from '../../support/bin/command.ts';
import { configOf, createWorkspace } from '../../support/development-kms.ts';
import { requireProgram } from '../../support/require-program.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

/** Root ignores the modes of files unless it gives up that right. */
const AS_USER = process.geteuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] : ['env'];

/** A KMS that has made its keys. Returns what both checks say while one of its paths has another mode. */
async function stoppedKms(context: TestContext, hasKeyring = false) {
  if (AS_USER[0] === 'setpriv') requireProgram(context, 'setpriv');
  const workspace = createWorkspace();
  const at = (name: string): string => join(workspace.directory, name);
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  Object.assign(workspace.core, { onboard, auth_api: { type: 'dev' } }, hasKeyring && { keyring_dir: at('ring') });
  const kms = createRootedKms(configOf(workspace));
  await kms.start();
  await kms.stop(0);
  const run = (command: string): string => {
    const [program = '', ...words] = [...AS_USER, process.execPath, DSTACK, ...command.split(' '), at('kms.json')];
    const { status, stdout, stderr } = spawnSync(program, words, { encoding: 'utf8' });
    return `${status} ${stdout}${stderr}`;
  };
  const checked = (name: string, mode: number, more = {}) => {
    writeFileSync(at('kms.json'), JSON.stringify({ core: { ...workspace.core, ...more } }));
    const before = statSync(at(name)).mode;
    chmodSync(at(name), mode);
    const said = { ofKms: run('kms check --config'), ofConfig: run('config check kms') };
    chmodSync(at(name), before);
    return said;
  };
  return { at, checked };
}

it.for(['keys', 'keys/root-ca.key', 'keys/rpc.crt', 'keys/rpc-domain'])(
  'both checks fail when %s cannot be read',
  { timeout: 60_000 },
  async (name, context) => {
    const { ofKms, ofConfig } = (await stoppedKms(context)).checked(name, 0);
    expect(ofKms).toMatch(/^1 .*failed +key directory[^\n]*EACCES[^\n]*the user of the KMS/s);
    expect(ofConfig).toMatch(/^1 .*key directory.*EACCES/s);
  },
);

it('both checks fail when the TLS key beside a keyring cannot be read', { timeout: 60_000 }, async (context) => {
  const { ofKms, ofConfig } = (await stoppedKms(context, true)).checked('ring/rpc.key', 0);
  expect(ofKms).toMatch(/^1 .*failed +key directory[^\n]*EACCES/s);
  expect(ofConfig).toMatch(/^1 .*key directory.*EACCES/s);
});

it('an audit folder that cannot be read fails', { timeout: 60_000 }, async (context) => {
  const { at, checked } = await stoppedKms(context);
  expect(checked('keys/audit', 0, { audit: { directory: at('keys/audit') } }).ofKms).toMatch(/^1 .*failed +audit log/s);
});

it('both checks name the folder that leaves the audit log without a place', { timeout: 60_000 }, async (context) => {
  const { at, checked } = await stoppedKms(context);
  rmSync(at('keys/audit'), { recursive: true });
  for (const said of Object.values(checked('keys', 0o500, {}))) expect(said).toContain(`cannot write to ${at('keys')}`);
});
