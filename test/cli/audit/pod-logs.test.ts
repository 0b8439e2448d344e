import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { exportAudit, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit, type VerifyAuditOptions } from '../../../src/cli/audit/verify.ts';
import { AuditLog } from '../../../src/kms/audit/audit-log.ts';
import { processLogStore } from '../../../src/kms/audit/process-log-store.ts';
import { readProcessLogs } from '../../../src/kms/audit/process-logs.ts';
import { checkpointJson } from '../../../src/kms/audit/read-checkpoint.ts';
import { printed, textOf } from '../../support/kms/audit-files.ts';
import { auditKeys, newDirectory, releaseTo, root } from '../../support/kms/audit-log.ts';

/** Header, start, signature, releases 4 to 8, signature, and a line that quotes a client. */
async function pod(hostname: string) {
  const lines: string[] = [];
  const log = pino({ base: { pid: 1, hostname } }, { write: (line) => void lines.push(line.trimEnd()) });
  const audit = new AuditLog({ store: processLogStore(log), keys: auditKeys, root, random: randomBytes, log });
  await audit.start();
  for (let call = 0; call < 5; call++) await audit.append(releaseTo(`${hostname} é ${call}`));
  await audit.close();
  log.warn({ error: '\n{"record":"x","msg":"audit"}' }, 'call');
  return { lines, meta: JSON.stringify({ audit_checkpoint: audit.checkpoint && checkpointJson(audit.checkpoint) }) };
}

const [{ lines, meta }, sibling, restarted] = [await pod('kms-0'), await pod('kms-1'), await pod('kms-0')];
const TIME = '2026-01-02T03:04:05.123456789Z';

function fileOf(content: string | Uint8Array | readonly string[]): string {
  const path = join(newDirectory(onTestFinished), 'pod.log');
  writeFileSync(path, typeof content === 'string' || content instanceof Uint8Array ? content : textOf(content));
  return path;
}

async function verify(content: Parameters<typeof fileOf>[0], options: Partial<VerifyAuditOptions> = {}) {
  const { status, out, err } = await printed((io) =>
    verifyAudit(fileOf(content), { root: [root], checkpoint: [], partial: false, json: false, ...options }, io),
  );
  return `${status} ${out.join('\n')}${err}`;
}

it.each<[string, Parameters<typeof fileOf>[0]]>([
  ['kubectl logs', ['not JSON', ...lines]],
  ['--prefix --timestamps', lines.map((line) => `[pod/kms-0/kms] ${TIME} ${line}`)],
  [
    'CRI files',
    lines.flatMap((line) => [`${TIME} stderr P ${line.slice(0, 99)}`, `${TIME} stderr F ${line.slice(99)}`]),
  ],
  [
    'Docker files',
    lines.flatMap((line) => [line.slice(0, 99), `${line.slice(99)}\n`].map((log) => JSON.stringify({ log }))),
  ],
  ['a byte order mark and CRLF', `\ufeff${lines.join('\r\n')}`],
  ['overlapping dumps', [...lines.slice(0, 6), ...lines]],
])('verifies %s', async (_, content) => {
  expect(await verify(content)).toMatch(/^0 The log is whole up to record 8,.*kms-0\[1\]/s);
});

it('asks for UTF-8', async () => {
  expect(await verify(Buffer.from(`\ufeff${lines.join('\r\n')}`, 'utf16le'))).toMatch(
    /^2 .*pod\.log .*save it as UTF-8/,
  );
});

it('separates pods, restarts, and two logs of one process', async () => {
  const mixed = lines.flatMap((line, at) => [line, sibling.lines[at] ?? '', restarted.lines[at] ?? '']);
  expect((await verify(mixed, { checkpoint: [fileOf(meta)] })).match(/is whole up to record 8/g)).toHaveLength(3);
  const { status, out } = await printed((io) => exportAudit(fileOf(mixed), {}, io));
  const times = out.map((line) => (JSON.parse(line) as { time: string }).time);
  expect([status, out.length, times]).toEqual([0, 15, times.toSorted()]);
});

it('names what is wrong', async () => {
  expect(await verify(lines.toSpliced(4, 1))).toMatch(/^1 .*skipped record 5/s);
  expect(await verify(lines.map((line) => line.replace('é 2', 'e 2')))).toMatch(/^1 .*skipped record 6/s);
  expect(await verify(textOf(lines.slice(0, 7)).slice(0, -30))).toMatch(/^1 .*after record 6 is damaged/s);
  expect(await verify(lines.slice(0, 6), { checkpoint: [fileOf(meta)] })).toMatch(/^1 .*the log was cut/s);
  expect(await verify(sibling.lines, { checkpoint: [fileOf(meta)] })).toMatch(/^1 .*none of the checkpoints/s);
  expect(await verify('')).toMatch(/^2 .*has no lines with/);
});

it('verifies what log rotation has left, with --partial', async () => {
  const rest = lines.slice(4);
  expect(await verify(rest)).toMatch(/^1 .*records 1 to 5 are missing/s);
  expect(await verify(rest, { partial: true })).toMatch(/^0 The log is whole from record 6 up to record 8/);
  expect(await verify(rest, { partial: true, root: [`02${'11'.repeat(32)}`] })).toMatch(/^1 .*of a KMS with root/s);
  expect(await verify(rest.slice(0, 3), { partial: true })).toMatch(/^1 .*no record is signed/s);
  const { status, out } = await printed((io) =>
    tailAudit(fileOf(rest.slice(0, 2)), { lines: '9', follow: false, json: true }, io),
  );
  expect([status, out.map((line) => line.includes('"unverified":true'))]).toEqual([0, [true, false]]);
});

it('no edit of the bytes makes it throw, or vouch for other releases', async () => {
  const bytes = Buffer.from(textOf(lines));
  const signedReleases = async (chunks: readonly Uint8Array[]): Promise<object[] | null> => {
    const found: object[] = [];
    const options = { root, checkpoints: [], isPartial: false, onRelease: (record: object) => found.push(record) };
    const reports = (await readProcessLogs(chunks)).map((log) => log.verify(options));
    return reports.every(({ problems, signedThrough }) => problems.length === 0 && signedThrough?.record === 8)
      ? found
      : null;
  };
  const original = await signedReleases([bytes]);
  expect(original).toHaveLength(5);
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: bytes.length }), fc.nat(40), fc.uint8Array(), async (at, cut, added) => {
      expect([null, original]).toContainEqual(
        await signedReleases([bytes.subarray(0, at), added, bytes.subarray(at + cut)]),
      );
    }),
    { seed: 1, numRuns: 300 },
  );
});
