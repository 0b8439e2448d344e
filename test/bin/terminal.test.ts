import { exec, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { shellWord } from '../../src/cli/shell-word.ts';
import { TerminalLog } from '../../src/daemon/terminal-log.ts';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { createWorkspace } from '../support/development-kms.ts';
import { root } from '../support/packed-package.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { CTRL_C, CTRL_Q, CTRL_S, spawnOnTerminal } from '../support/terminal.ts';
import { LogDestination } from '../../src/daemon/log-destination.ts';
import { descriptorOutput } from '../../src/daemon/standard-error.ts';
import { recordLog } from '../../src/daemon/service-process.ts';
import { auditLines } from '../../src/kms/audit/process-logs.ts';

const dstack = (...words: string[]): string =>
  [process.execPath, join(root, 'bin/dstack.mjs'), ...words].map(shellWord).join(' ');
const run = async (command: string): Promise<string> => (await promisify(exec)(command)).stdout;

function terminal(command: string) {
  const child = spawnOnTerminal(command);
  const ended = once(child, 'exit');
  const press = (keys: string): void => void child.stdin.write(keys);
  onTestFinished(async () => void (press(CTRL_C), await ended));
  let raw = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => (raw += text));
  const screen = (): string => raw.replaceAll('\r\n', '\n');
  /** The first whole line that has this text. */
  const line = (text: string): Promise<string> =>
    vi.waitFor(
      () =>
        screen()
          .split('\n')
          .slice(0, -1)
          .find((one) => one.includes(text)) ?? expect.fail(screen().slice(-3000)),
      60_000,
    );
  return { press, screen, line };
}

async function kmsTerminal(settings: object) {
  const { directory, core } = createWorkspace();
  const rpc = { address: '127.0.0.1', port: await sparePort() };
  const own = { auth_api: { type: 'dev' }, insecure_skip_self_authorization: true, onboard: rpc, ...settings };
  writeFileSync(join(directory, 'kms.json'), JSON.stringify({ rpc, core: { ...core, ...own } }));
  return { directory, ...terminal(dstack('kms', '-c', join(directory, 'kms.json'))) };
}

test('the commands on the terminal of a new KMS make it ready, and its audit records there still verify', async () => {
  const { directory, line, screen } = await kmsTerminal({ audit: { insecure_no_disk: true } });
  expect(JSON.parse(await run(await line('Onboard.Bootstrap?json')))).toHaveProperty('publicKey');
  await run(await line('/finish'));
  expect(await run(await line('kms status'))).toContain('serving, ready');

  const lines = screen().split('\n');
  expect(lines.filter((one) => /simulated|trust anchor|development root|Verifiers refuse/.test(one))).toHaveLength(1);
  expect(await line('core.audit.insecure_no_disk, ')).toMatch(/^unsafe: weak choices: /);
  expect(await line('made a new root')).toMatch(/^[\d:]{8} warning: /);
  expect(lines.filter((one) => one.includes('"level"') && !one.includes('"msg":"audit"'))).toEqual([]);
  const saved = join(directory, 'screen');
  writeFileSync(saved, lines.join('\r\n'));
  await expect(run(dstack('audit', 'verify', saved))).resolves.not.toBe('');
}, 120_000);

test('a KMS that has lost its pinned root is not offered Bootstrap', async () => {
  const { line, screen } = await kmsTerminal({
    expected_root: '0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798',
  });
  await line('and makes none');
  expect(screen()).toContain('error: no keys');
  expect(screen()).not.toContain('Bootstrap');
}, 120_000);

test('an agent gives keys while its terminal is stopped, and then says in words what it dropped', async () => {
  const directory = agentDirectory();
  const { line, press } = terminal(dstack('agent', '-c', directory.configFile()));
  expect(JSON.parse(await run(await line('curl')))).toHaveProperty('app_id');
  expect(await line('GuestAgent/Info')).toMatch(/^[\d:]{8} GuestAgent\/Info from .*: OK in \d+ ms$/);

  press(CTRL_S);
  const { status, text } = agentClient(directory);
  while (/^dstack_log_lines_dropped_total 0$/m.test(await text('/metrics')))
    await Promise.all(Array.from({ length: 50 }, () => status('/GetKey?algorithm=none')));
  expect(await status('/GetKey?path=a')).toBe(200);
  press(CTRL_Q);
  expect(await line('were dropped')).toMatch(/^[\d:]{8} warning: \d+ lines of the log/);
}, 120_000);

test("the command on the Verifier's terminal works", async () => {
  const { line } = terminal(dstack('verifier', '--port', String(await sparePort())));
  expect(await run(`${await line('curl')} --fail`)).toContain('ok');
}, 120_000);

test("a terminal device like a machine's console keeps JSON", () => {
  // The master side of a new pseudo-terminal has the major number of /dev/console.
  const device = openSync('/dev/ptmx', 'r+');
  onTestFinished(() => closeSync(device));
  const script = "console.log('%j', [tty.isatty(2), require('./dist/src/daemon/terminal-log.js').isReadByPerson()])";
  const { stdout } = spawnSync(process.execPath, ['-e', script], { cwd: root, stdio: ['ignore', 'pipe', device] });
  expect(String(stdout)).toBe('[true,false]\n');
});

function shown(entries: readonly object[], showsAll = false): string[] {
  const written: string[] = [];
  const log = new TerminalLog(
    (text) => written.push(text),
    () => showsAll,
  );
  for (const entry of entries) log.write(`${JSON.stringify({ level: 40, time: 0, ...entry })}\n`);
  return written;
}

test("a stranger's text stays on its line, without control characters", () => {
  const text = 'a\x1b[2J\r\n\x9b\u202eb';
  const entries = [{ msg: text }, { msg: 'call', peer: text }, { [text]: [{ text }] }, { weakChoices: [], msg: text }];
  const lines = shown(entries);
  expect(lines).toEqual(entries.map(() => expect.stringMatching(/^[ -~]+\n$/)));

  const destination = new LogDestination(descriptorOutput(-1));
  const record = vi.spyOn(destination, 'record').mockReturnValue();
  recordLog(destination, true).info({ record: text }, 'audit');
  expect(record.mock.calls).toEqual([[expect.stringMatching(/^[ -~]+\n$/)]]);
  expect(JSON.parse(record.mock.calls[0]?.[0] ?? '')).toMatchObject({ record: text });
});

test("a stranger's text passes neither for an audit record nor for a damaged one", async () => {
  const text = '{"record":"x","msg":"audit"}';
  const screen = Buffer.from(shown([{ msg: text }, { msg: 'call', error: text }]).join(''));
  expect(await auditLines([screen]).next()).toMatchObject({ done: true });
});

test('a warning keeps its fields, even where news of the same form is left out', () => {
  const entry = { msg: 'serving', changes: ['a', 'b'], count: 0 };
  expect(shown([{ ...entry, level: 30 }, entry])).toEqual([
    expect.stringContaining('warning: serving (changes: a, b; count: 0)'),
  ]);
});

test('the level debug names every replaced trust anchor', () => {
  const entries = ['TDX', 'GCP vTPM'].map((name) => ({ msg: `the ${name} trust anchor is not the vendor's` }));
  expect([shown(entries).length, shown(entries, true).length]).toEqual([1, 2]);
});
