import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { checkConfig, type ServiceName } from '../../../src/cli/config/check.ts';
import { loadConfigFile } from '../../../src/lib/config/load-file.ts';
import { type AgentDirectory, createAgentDirectory, type DirectoryOptions } from '../../support/agent-directory.ts';
import { dstack } from '../../support/bin/run-dstack.ts';

function directory(options?: DirectoryOptions): AgentDirectory {
  const made = createAgentDirectory(options);
  onTestFinished(() => made.remove());
  return made;
}

function file(name: string, content: string | Buffer): string {
  const path = join(directory().path, name);
  writeFileSync(path, content);
  return path;
}

const check = (service: ServiceName, path: string): Promise<string> =>
  checkConfig(service, path, {}).then(({ text }) => text.join('\n'), String);

const REQUIRED = ['core.auth_api.file.path = "p.json"', 'core.handover = "off"'];

/** Adds what every KMS needs, unless the text opens a table of its own. */
const completed = (toml: string): string => (toml.startsWith('[') ? toml : [toml, ...REQUIRED].join('\n'));

describe('config check', () => {
  it.each<[ServiceName, string, string | RegExp]>([
    ['kms', '[core]\n[core]', 'line 2, column 2: [core] is there twice'],
    ['kms', '[core]\rpersist = true', 'not CR alone'],
    ['kms', 'core.site_name = “a”', 'is not valid TOML, line 1'],
    ['kms', '[core.auth_api]\ncore.persist = true', 'belongs to the last [table]'],
    ['kms', 'rpc.address = "127.0.0.1:8000"', 'the port belongs in rpc.port'],
    ['kms', 'listeners.guest.address = "a:1"', 'the port belongs in listeners.guest.port'],
    ['kms', 'core.auth_api.type = "dev"', 'would give keys to every real machine'],
    ['kms', 'core.appraisal.accepted_tcb_statuses = ["uptodate"]', 'must be one of UpToDate, '],
    ['kms', 'core.appraisal.accepted_tcb_statuses = "UpToDate"', 'must be "any" or a list'],
    ['kms', 'core.attestation.urls.pccs = "pccs.example"', 'http or https URL'],
    ['kms', 'core.attestation.collateral_file = "~/none.json"', 'cannot read /'],
    ['kms', 'core.evidence.agent_address = "/run/a.sock"', 'unix:<path>'],
    ['kms', 'core.onboard.auto_bootstrap_domain = "https://kms"', 'the name alone'],
    ['kms', `core.admin = { enabled = true, auth_token = "${'t'.repeat(20)}", port = 8000 }`, 'a port of its own'],
    ['kms', 'rpc.health_port = 8000', 'rpc.health_port needs a port of its own'],
    ['agent', 'default.log_level = "normal"', /^OK.*\nnot checked: the compose file/],
    ['agent', 'default.log_level = "loud"', 'must be one of trace, '],
    ['agent', `default.core.provisioning.app_id = "0x${'aB'.repeat(20)}"`, /^OK/],
    ['agent', 'default.core.accepted_tcb_statuses = ["uptodate"]', 'did you mean UpToDate'],
    ['agent', 'default.core.simulator = { enabled = false, quote_file = "q", event_log_file = "e" }', /^OK/],
    ['agent', 'default.core.simulator = { enabled = true, quote_file = "q" }', 'simulator.attestation_file'],
  ])('%s %j says %s', async (service, toml, expected) =>
    expect(await check(service, file('a.toml', service === 'kms' ? completed(toml) : toml))).toMatch(expected),
  );

  it('reads text as Windows saves it, and refuses what it would garble', async () => {
    expect(await check('kms', file('KMS.TOML', Buffer.from(`\ufeff${REQUIRED.join('\r\n')}\r\n`)))).toMatch(/^OK/);
    expect(() => loadConfigFile(file('a.toml', Buffer.from('# ü', 'latin1')))).toThrow('a.toml is not UTF-8');
    expect(() => loadConfigFile(file('a.json', '{"a":1,"a":2}'))).toThrow('a is there twice');
  });

  it('fails for a repeated setting, which the service still reads', async () => {
    const path = file(
      'a.json',
      '{"rpc":{"port":1 , "port":1},"core":{"handover":"off","auth_api":{"file":{"path":"p"}}}}',
    );
    expect(loadConfigFile(path)).toMatchObject({ rpc: { port: 1 } });
    expect(await check('kms', path)).toContain('rpc.port is there twice');
  });
});

describe('an agent that does not start fails the check', () => {
  async function expectBothRefuse(
    made: AgentDirectory,
    change: Record<string, unknown>,
    reason: string,
  ): Promise<void> {
    expect(await check('agent', made.configFile(change))).toContain(reason);
    await expect(createGuestAgentApp(made.config(change)).start()).rejects.toBeInstanceOf(Error);
  }

  it.each<[string, DirectoryOptions, Record<string, unknown>]>([
    ['no KMS is pinned', { withKeys: false, compose: { key_provider: 'kms' } }, {}],
    ['kms_urls: needed', { withKeys: false, compose: { key_provider: 'kms', key_provider_id: 'ab' } }, {}],
    [
      'no valid host or port',
      {
        withKeys: false,
        kmsUrls: ['https://localhost:230011'],
        compose: { key_provider: 'kms', key_provider_id: 'ab' },
      },
      {},
    ],
    ['keys.json does not exist', { withKeys: false }, {}],
    ['one of its folders is a file', {}, { internal: { address: 'unix:/dev/null/run/a.sock' } }],
    ['internal.port: needed', {}, { internal: { address: '127.0.0.1' } }],
    ['at most 65535', {}, { internal: { address: '127.0.0.1', port: 70_000 } }],
  ])('%s', (reason, options, change) => expectBothRefuse(directory(options), change, reason));

  it.each([
    ['name is there twice', '{"name":"other",'],
    ['byte order mark', '\ufeff{'],
    ['line 1, column 8: trailing comma', '{"a":[1,],'],
  ])('compose file: %s', (reason, start) => {
    const made = directory();
    const path = join(made.path, 'app-compose.json');
    writeFileSync(path, start + readFileSync(path, 'utf8').slice(1));
    return expectBothRefuse(made, {}, reason);
  });
});

it('an agent that passes the check starts, and `key get` gives hex but no key without a name', async () => {
  const made = directory();
  expect(await check('agent', made.configFile())).toMatch(/^OK.*\nnot checked: device, collateral and KMS.*$/);
  const app = createGuestAgentApp(made.config());
  onTestFinished(() => app.stop(0));
  await app.start();
  const get = (...args: string[]) => dstack(['key', 'get', '--endpoint', made.dstackSock, ...args]);
  expect(String((await get('a', '--hex')).stdout)).toBe(`${(await get('a')).stdout.toString('hex')}\n`);
  expect(await get('')).toMatchObject({ status: 2, stdout: Buffer.of() });
  expect((await get('', '--allow-empty-name')).stdout).toHaveLength(32);
});

it('names two listeners of an agent with one address', async () => {
  const made = directory();
  const path = made.configFile({ 'internal-v0': { address: `unix:${made.dstackSock}` } });
  expect(await check('agent', path)).toContain('internal-v0: has the address of internal');
});
