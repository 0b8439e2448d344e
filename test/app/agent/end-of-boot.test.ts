// What the agent stores and measures before an application can order evidence (spec/key-release.md section 5.4).
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { formatRuntimeLogLine } from '../../../src/attestation/event-log/runtime-log.ts';
import { RunningApplication } from '../../support/kms/running-application.ts';

const eventsOf = async ({ machine }: RunningApplication) =>
  (await machine.attest(new Uint8Array(64))).stack.runtimeEvents;
const namesOf = async (running: RunningApplication) => (await eventsOf(running)).map(({ event }) => event);

/** Writes the log that a machine keeps beside its register. */
async function writeLog(running: RunningApplication): Promise<void> {
  writeFileSync(running.path('events.log'), (await eventsOf(running)).map(formatRuntimeLogLine).join(''));
}

async function reboot(running: RunningApplication): Promise<void> {
  running.reboot();
  await writeLog(running);
}

it('stores the proof key for its user only, and without it gets keys only after a reboot', async () => {
  const running = await RunningApplication.start('tdx');
  const { key } = await running.ask('GetKey', { path: 'a' });
  const file = running.path('proof-key.json');
  expect(statSync(file).mode & 0o777).toBe(0o600);
  const proofKey = Buffer.from((await running.proofKey()).key).toString('hex');
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual({ key: proofKey, root_epoch: 0, app_epoch: 0 });

  rmSync(file);
  const refusal = await new Promise((refused) => void running.startAgent({}, refused).catch(() => undefined));
  expect(refusal).toContain('needs a proof');
  running.reboot();
  await running.startAgent();
  expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key });
});

it('measures nothing if it cannot store the proof key, so its next start gets keys', async () => {
  const running = await RunningApplication.start('tdx', {}, 'run/proof-key.json');
  running.reboot();
  rmSync(running.path('run'), { recursive: true });
  await expect(running.startAgent()).rejects.toMatchObject({ code: 'CONFIG_UNREADABLE' });
  expect(await namesOf(running)).not.toContain('system-ready');
  mkdirSync(running.path('run'));
  await running.startAgent();
  expect(await namesOf(running)).toContain('system-ready');
});

it('ends the boot once for keys from a file, and can fetch them again when that file is deleted', async () => {
  const running = await RunningApplication.start('tdx');
  const writing = { write_keys_file: true };
  await running.startAgent(writing);
  const { key } = await running.ask('GetKey', { path: 'a' });
  await reboot(running);
  const booted = await namesOf(running);
  for (let start = 0; start < 2; start++) {
    await running.startAgent(writing);
    await writeLog(running);
    expect(await namesOf(running)).toEqual([...booted, 'system-ready']);
  }
  expect((await running.released())['GetKey']).toContain('needs a proof');

  rmSync(running.files.keysFile);
  await running.startAgent(writing);
  expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key });
});

it("proves with the boot flow's keys where it is told to ask the KMS itself, and otherwise stores nothing", async () => {
  const running = await RunningApplication.start('tdx');
  await running.startAgent({ write_keys_file: true });
  const { key } = await running.ask('GetKey', { path: 'a' });
  await reboot(running);
  for (const event of ['storage-fs', 'system-ready']) await running.machine.emitEvent?.(event, new Uint8Array());
  await writeLog(running);

  await running.startAgent();
  expect(existsSync(running.path('proof-key.json'))).toBe(false);
  await running.startAgent({ source: 'kms' });
  expect(await running.ask('GetKey', { path: 'a' })).toMatchObject({ key });
});
