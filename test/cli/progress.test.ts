import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { shellWord } from '../../src/cli/shell-word.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { DSTACK } from '../support/kms-process.ts';
import { FIRST_FILE } from '../support/kms/audit-files.ts';
import { newDirectory, openLog, releaseOf } from '../support/kms/audit-log.ts';
import { screenAfter, spawnOnTerminal } from '../support/terminal.ts';

vi.setConfig({ testTimeout: 120_000 });

const PATIENT = { timeout: 60_000, interval: 50 };
/** Milliseconds after which a line would have come. */
const LONG_MS = 1_600;
const moduleUrl = (name: string): string => new URL(`../../dist/src/cli/${name}.js`, import.meta.url).href;
const dstack = (...args: string[]): string => [...DSTACK, ...args].map(shellWord).join(' ');

function onTerminal(command: string, TERM = 'xterm') {
  const child = spawnOnTerminal(command, { env: { ...process.env, TERM } });
  onTestFinished(() => void child.kill('SIGKILL'));
  let output = '';
  child.stdout.on('data', (chunk: Buffer) => (output += String(chunk)));
  const closed = once(child, 'close');
  return {
    keyboard: child.stdin,
    output: () => output,
    shows: (line: RegExp) => expect.poll(() => screenAfter(output).at(-1), PATIENT).toMatch(line),
    /** The exit status, and what remains on the screen. */
    ended: async () => [(await closed)[0], screenAfter(output)],
  };
}

/** The command of a program that uses the helper. */
function program(code: string): string {
  const file = join(newDirectory(onTestFinished), 'program.mjs');
  const imports = `import { setTimeout as delay } from 'node:timers/promises';
    import { withProgress } from '${moduleUrl('progress')}';
    import { withSteps } from '${moduleUrl('dev/progress')}';
    import { printOnTerminal, terminalIo } from '${moduleUrl('terminal-io')}';`;
  writeFileSync(file, `${imports}\n${code}`);
  return [process.execPath, file].map(shellWord).join(' ');
}

/** An admin port with a log of one release, which sends ten bytes a second until it is told how to end. */
async function slowKms() {
  const folder = newDirectory(onTestFinished);
  const { audit } = await openLog(folder);
  await audit.append(releaseOf('ab'.repeat(20), 'peer')).finally(() => audit.close());
  const data = readFileSync(join(folder, FIRST_FILE));
  const logs = [{ log: '09'.repeat(16), first_file: FIRST_FILE, last_file: FIRST_FILE }];
  const [server, end] = [await startFakeServer(), Promise.withResolvers<'finish' | 'fail'>()];
  onTestFinished(server.close);
  let [offset, outcome] = [0, ''];
  void end.promise.then((how) => (outcome = how));
  server.respond = ({ url = '' }, response) => {
    if (url.endsWith('?json')) return void response.end(JSON.stringify({ logs, alarms: [], problems: [] }));
    if (outcome === 'fail') return void response.writeHead(400).end('{"error":"not now"}');
    const page = data.subarray(offset, (offset += outcome === '' ? 1 : data.length));
    setTimeout(() => response.end(JSON.stringify({ data: hex(page), size: data.length })), 100);
  };
  return { url: server.url, folder, end: end.resolve };
}

it.each([
  ['finish', 0, /^The log is whole/],
  ['fail', 1, /^dstack: not now$/],
] as const)('shows the fetching of a log, and nothing of that once the KMS lets it %s', async (how, status, says) => {
  const kms = await slowKms();
  const terminal = onTerminal(dstack('audit', 'verify', '--admin', kms.url));
  await terminal.shows(/^ {2}Fetching the audit log: record 1 \(\d+ s\)$/);
  kms.end(how);
  const [exit, screen] = await terminal.ended();
  expect([exit, screen]).toMatchObject([status, expect.arrayContaining([expect.stringMatching(says)])]);
  expect(String(screen)).not.toMatch(/Fetching|Working|\d s\)/);
});

it('writes nothing of it to a pipe', async () => {
  const kms = await slowKms();
  const child = spawn('sh', ['-c', dstack('audit', 'verify', '--admin', kms.url)], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => (errors += String(chunk)));
  child.stdout.resume();
  setTimeout(kms.end, 2 * LONG_MS, 'finish');
  expect([await once(child, 'close'), errors]).toEqual([[0, null], '']);
});

it('shows the requests to a chain that is slow', async () => {
  const provider = await startFakeServer();
  onTestFinished(provider.close);
  provider.respond = () => undefined;
  const place = ['--rpc-url', provider.url, '--chain-id', '31337', '--contract', `0x${'ab'.repeat(20)}`];
  await onTerminal(dstack('chain', 'check', ...place)).shows(/^ {2}Reading the chain, \d+ requests \(\d+ s\)$/);
});

it('shows nothing while `tail --follow` waits', async () => {
  const terminal = onTerminal(dstack('audit', 'tail', '--follow', (await slowKms()).folder));
  await expect.poll(terminal.output, PATIENT).toContain('GetAppKey');
  await delay(LONG_MS);
  expect(terminal.output()).toMatch(/GetAppKey.*\r\n$/);
});

it.each([
  ['quick work', "await withProgress('Busy', () => delay(200))", 'xterm'],
  ['a terminal that cannot erase', `await withProgress('Busy', () => delay(${LONG_MS}))`, 'dumb'],
])('shows nothing for %s', async (_, code, TERM) => {
  const terminal = onTerminal(program(code), TERM);
  expect([await terminal.ended(), terminal.output()]).toEqual([[0, ['']], '']);
});

it('gives way to output, also through a pipe, fits the width, and goes at an exit', async () => {
  const code = `await withProgress('Busy\\n' + 'x'.repeat(100), async () => {
    for (const stream of [process.stdout, process.stderr]) await delay(${LONG_MS}).then(() => stream.write('a\\n'));
    await delay(${LONG_MS});
    process.exit(0);
  })`;
  const terminal = onTerminal(`sh -c ${shellWord(`stty cols 30; ${program(code)} | cat`)}`);
  await terminal.shows(/^ {2}Busy\\u000ax{17}$/);
  expect(await terminal.ended()).toEqual([0, ['a', 'a', '']]);
});

it('stays while results stream into a file', async () => {
  const code = `setInterval(() => console.log('a'), 20);
    await withProgress('Busy', () => new Promise(() => undefined), { isStreaming: true })`;
  await onTerminal(`${program(code)} >/dev/null`).shows(/Busy/);
});

it('says that any command works, but not while a person types its input', async () => {
  const code = `await printOnTerminal(false, async () => {
    console.log('type');
    await terminalIo().readFile('-');
    return delay(${LONG_MS}, { text: ['done'] });
  })`;
  const terminal = onTerminal(program(code));
  await expect.poll(terminal.output, PATIENT).toContain('type');
  await delay(LONG_MS);
  expect(terminal.output()).toBe('type\r\n');
  terminal.keyboard.write('\x04');
  await terminal.shows(/^ {2}Working \(\d+ s\)$/);
  expect(await terminal.ended()).toEqual([0, ['type', 'done', '']]);
});

it('shows that the start of `dstack dev` goes on, unless it waits for the user or is over', async () => {
  const code = `await withSteps(process.stdout, async ({ say, started }) => {
    for (const line of ['starting …', 'waiting for you …', 'ready']) {
      if (line === 'ready') started();
      say(line);
      await delay(${LONG_MS});
    }
  })`;
  const terminal = onTerminal(program(code));
  await terminal.ended();
  expect(terminal.output()).toMatch(/^starting …\r\n.*Still working.*waiting for you …\r\nready\r\n$/s);
});
