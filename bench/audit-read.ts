// `npm run bench -- --audit --memory`: the memory that a KMS needs to hand out a long audit log while it releases keys.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { appendFileSync, closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import autocannon from 'autocannon';
import { bringUp } from '../src/cli/dev/bring-up.ts';
import { freePort } from '../src/cli/dev/free-port.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { lastReleases } from '../src/kms/audit/read-log.ts';
import { hex } from '../src/lib/encoding/hex.ts';
import { addRecords } from './long-log.ts';
import { residentMiB } from './resident-memory.ts';
import { appKeyRequest } from './measure.ts';

const DSTACK = fileURLToPath(new URL('../src/bin/dstack.js', import.meta.url));
const BOUND_MIB = 64;
const WARM_UP_MS = 20_000;
const TRAFFIC = { connections: 4, overallRate: 100, duration: 3_600 };

/** @throws Error unless the copy is whole, every call gets its key, and the memory stays within the bound */
export async function benchAuditRead(workspace: Workspace, records: number): Promise<void> {
  const { keys } = workspace.paths;
  const log = openSync(join(workspace.directory, 'log'), 'w');
  await (await bringUp(workspace, () => undefined, log)).stop();
  const [{ n: _n, time: _time, hash: _hash, ...release } = {}] = await lastReleases(join(keys, 'audit'), 1);
  await addRecords(keys, [release], records);
  const [port, token] = [await freePort(0), hex(randomBytes(32))];
  const admin = `\n[core.admin]\nenabled = true\nport = ${port}\nauth_token = "${token}"\ntls = {}\n`;
  appendFileSync(workspace.paths.kmsConfig, admin);
  const running = await bringUp(workspace, () => undefined, log);
  const pid = running.processes.find(({ name }) => name === 'KMS')?.pid ?? 0;
  const traffic = autocannon({ ...appKeyRequest(running.system), ...TRAFFIC }, () => undefined);
  let [served, failed, peak] = [0, 0, 0];
  traffic.on('response', (_client, status) => (status === 200 ? served++ : failed++));
  traffic.on('reqError', () => failed++);
  const sampler = setInterval(() => (peak = Math.max(peak, residentMiB(pid))), 20);
  try {
    await delay(WARM_UP_MS);
    const [before, began] = [residentMiB(pid), performance.now()];
    [served, peak] = [0, before];
    const { stdout } = await promisify(execFile)(
      process.execPath,
      [DSTACK, 'audit', 'verify', '--admin', `https://127.0.0.1:${port}`, '--root-ca', running.system.kmsCa, '--json'],
      { env: { ...process.env, DSTACK_KMS_ADMIN_TOKEN: token } },
    );
    const { releases } = JSON.parse(stdout) as { releases: number };
    process.stdout.write(
      `${releases} releases fetched and verified in ${((performance.now() - began) / 1000).toFixed(0)} s\n` +
        `KMS: ${before.toFixed(0)} MiB before, at most ${(peak - before).toFixed(0)} MiB more (bound ${BOUND_MIB})\n` +
        `meanwhile ${served} keys were released, and ${failed} calls failed\n`,
    );
    if (releases < records || failed > 0 || peak - before > BOUND_MIB) throw new Error('a bound is missed');
  } finally {
    clearInterval(sampler);
    traffic.stop();
    await running.stop();
    closeSync(log);
  }
}
