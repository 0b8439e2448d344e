import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { lockBySocket } from '../../../src/kms/store/socket-lock.ts';

it('has one holder at a time, and does not outlive a killed one', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'lock-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const lock = (deadlineMs: number, name = '.lock') =>
    lockBySocket({ path: join(folder, name), pollIntervalMs: 20, deadlineMs });
  const killed = "net.createServer().listen('.lock-0', () => process.kill(process.pid, 'SIGKILL'))";
  spawnSync(process.execPath, ['-e', killed], { cwd: folder });
  expect(readdirSync(folder)).toEqual(['.lock-0']);
  let holders = 0;
  const hold = async (): Promise<void> => {
    const held = await lock(60_000);
    expect(++holders).toBe(1);
    await expect(lock(0)).rejects.toMatchObject({ code: 'DEVICE_BUSY' });
    holders--;
    held?.release();
  };
  await Promise.all([hold(), hold(), hold()]);
  expect(await lock(0, 'a'.repeat(104))).toBeNull();
  expect(readdirSync(folder)).toEqual([]);
});
