import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { readProcessLogs } from '../../src/kms/audit/process-logs.ts';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { startKms } from '../support/bin/kms.ts';
import { type LogLine, startService } from '../support/bin/service.ts';
import { attestedClient, machineOf, testApp } from '../support/development-kms.ts';

/** Both ends of a pipe, which only the test reads. */
function pipe(): { readonly reader: number; readonly writer: number } {
  const folder = mkdtempSync(join(tmpdir(), 'pipe-'));
  const path = join(folder, 'log');
  spawnSync('mkfifo', [path]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const writer = openSync(path, constants.O_WRONLY);
  rmSync(folder, { recursive: true });
  return { reader, writer };
}

/** Reads until the last writer has closed the pipe. */
async function readAll(reader: number): Promise<string> {
  const chunks: Buffer[] = [];
  const chunk = Buffer.alloc(64 * 1024);
  for (;;) {
    try {
      const length = readSync(reader, chunk);
      if (length === 0) return Buffer.concat(chunks).toString('utf8');
      chunks.push(Buffer.from(chunk.subarray(0, length)));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      await delay(5);
    }
  }
}

test('a log nobody reads holds up no call; once it is read, it says how many lines are missing, and ends with the last one', async () => {
  const CALLS = 3_500;
  const directory = agentDirectory();
  const { reader, writer } = pipe();
  onTestFinished(() => closeSync(reader));
  const { child, ended } = startService(['agent', '-c', directory.configFile()], { stderr: writer });
  closeSync(writer);
  const { status, text } = agentClient(directory);
  while ((await status('/Version')) === 0) await delay(20);

  let left = CALLS;
  const caller = async (): Promise<void> => {
    while (left-- > 0) expect(await status('/Version')).toBe(200);
  };
  await Promise.all(Array.from({ length: 8 }, caller));
  const counted = Number(/^dstack_log_lines_dropped_total (\d+)$/m.exec(await text('/metrics'))?.[1]);
  expect(counted).toBeGreaterThan(0);
  expect(await status('/GetKey?path=a')).toBe(200);

  const read = readAll(reader);
  child.kill('SIGTERM');
  const lines = (await read)
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as LogLine);
  expect(await ended).toBe(0);
  const missing = lines.reduce((sum, { dropped }) => sum + Number(dropped ?? 0), 0);
  expect(missing).toBeGreaterThanOrEqual(counted);
  expect(lines.find(({ dropped }) => dropped !== undefined)?.['msg']).toMatch(/^\d+ lines of the log were dropped/);
  // Expected lines: the first call, those of the burst, and the one at the end. A scrape writes none.
  expect(lines.filter(({ msg }) => msg === 'call').length + missing).toBe(1 + CALLS + 1);
  expect(lines.at(-1)).toMatchObject({ procedure: 'dstack.guestagent.v1.GuestAgent/GetKey' });
});

test('a log on a full disk ends neither an anonymous call nor the KMS', async () => {
  const full = openSync('/dev/full', 'w');
  const kms = await startKms({ stderr: full });
  closeSync(full);
  expect((await kms.client.get('/health')).status).toBe(200);
  expect((await kms.client.call('GetMeta')).status).toBe(200);
  expect(
    (await kms.client.send('POST', '/dstack.kms.v1.KMS/GetMeta', '{}', { 'Content-Type': 'application/json' })).status,
  ).toBe(200);
  expect((await kms.client.get('/metrics')).status).toBe(200);
  kms.child.kill('SIGTERM');
  expect(await kms.ended).toBe(0);
});

/** A KMS whose only audit log is this descriptor. */
async function recordingTo(stderr: number) {
  const kms = await startKms({ stderr }, undefined, { audit: { insecure_no_disk: true } });
  closeSync(stderr);
  const client = await attestedClient(kms.port, machineOf(testApp('caller')));
  onTestFinished(() => client.close());
  const getKey = async () => (await client.call('GetKey', { name: 'a' })).json()['code'] ?? 'OK';
  const untilRefused = async (): Promise<number> => {
    let keys = 0;
    while (keys < 2_000 && (await getKey()) === 'OK') keys++;
    expect([await getKey(), (await kms.client.get('/ready')).status]).toEqual(['NOT_READY', 503]);
    return keys;
  };
  return { ...kms, getKey, untilRefused };
}

async function auditReports(text: Promise<string>) {
  const logs = await readProcessLogs([Buffer.from(await text)]);
  return logs.map((log) => log.verify({ root: null, checkpoints: [], isPartial: false }));
}

test('no key leaves before its record has left the process', async () => {
  const { reader, writer } = pipe();
  onTestFinished(() => closeSync(reader));
  const kms = await recordingTo(writer);
  const keys = await kms.untilRefused();
  kms.child.kill('SIGKILL');
  await kms.ended;
  expect(keys).toBeGreaterThan(0);
  expect(await auditReports(readAll(reader))).toMatchObject([{ releases: keys }]);
});

test('when a stalled reader returns, keys leave again, and the audit log is whole among dropped lines', async () => {
  const { reader, writer } = pipe();
  onTestFinished(() => closeSync(reader));
  const kms = await recordingTo(writer);
  const keys = await kms.untilRefused();
  while ((await kms.client.get('/metrics')).body.includes('\ndstack_log_lines_dropped_total 0\n'))
    for (let call = 0; call < 200; call++) await kms.client.call('GetKey');
  const read = readAll(reader);
  await vi.waitFor(async () => expect(await kms.getKey()).toBe('OK'), 20_000);
  kms.child.kill('SIGTERM');
  // One more is the call that was refused while its record waited.
  expect(await auditReports(read)).toMatchObject([{ releases: keys + 2, problems: [] }]);
});

test('no key leaves when the records cannot be written at all', async () => {
  const kms = await recordingTo(openSync('/dev/full', 'w'));
  expect(await kms.untilRefused()).toBe(0);
  kms.child.kill('SIGTERM');
  expect(await kms.ended).toBe(0);
});

test('a log file has the record of each key when the KMS is killed right after its answer', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'log-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const kms = await recordingTo(openSync(join(folder, 'log'), 'w'));
  for (let call = 0; call < 20; call++) expect(await kms.getKey()).toBe('OK');
  kms.child.kill('SIGKILL');
  await kms.ended;
  expect(await auditReports(readFile(join(folder, 'log'), 'utf8'))).toMatchObject([{ releases: 20 }]);
});

test('a log whose reader has gone ends nothing', async () => {
  const directory = agentDirectory();
  const { reader, writer } = pipe();
  const { child, ended } = startService(['agent', '-c', directory.configFile()], { stderr: writer });
  closeSync(writer);
  closeSync(reader);
  const { status } = agentClient(directory);
  while ((await status('/Version')) === 0) await delay(20);
  for (let i = 0; i < 10; i++) expect(await status('/Version')).toBe(200);
  child.kill('SIGTERM');
  expect(await ended).toBe(0);
});

test('a socket that nobody reads, as a journal has, holds up nothing either', async () => {
  const script = `import { LogDestination } from "${new URL('../../dist/src/daemon/log-destination.js', import.meta.url)}";
    import { openStandardError } from "${new URL('../../dist/src/daemon/standard-error.js', import.meta.url)}";
    const log = new LogDestination(openStandardError());
    for (let i = 0; i < 20_000; i++) log.write('x'.repeat(99) + '\\n');
    console.log(log.dropped);`;
  // Standard error of a child is a socket here, and is read only once there is a listener.
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio: ['ignore', 'pipe', 'pipe'] });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [dropped] = (await once(child.stdout, 'data')) as [Buffer];
  expect(Number(dropped.toString())).toBeGreaterThan(0);
});
