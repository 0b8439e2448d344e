import { cpSync, readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import type { LogCheckpoint } from '../../../src/kms/audit/log-checkpoint.ts';
import { readSegment } from '../../../src/kms/audit/segment.ts';
import { verifyLog } from '../../../src/kms/audit/verify-log.ts';
import { newDirectory, openLog, releaseTo, root } from '../../support/kms/audit-log.ts';

const whole = newDirectory(afterAll);
const checkpoints: LogCheckpoint[] = [];
const { audit } = await openLog(whole);
const atStart = audit.checkpoint === null ? [] : [audit.checkpoint];
for (let call = 0; call < 200; call++) await audit.append(releaseTo(`call ${call}`));
await audit.close();
if (audit.checkpoint !== null) checkpoints.push(audit.checkpoint);

const names = readdirSync(whole)
  .filter((name) => name.endsWith('.jsonl'))
  .toSorted();
const [first = '', second = '', third = ''] = names;
const last = names.at(-1) ?? '';

function edit(directory: string, name: string, change: (lines: string[]) => string[]): void {
  const path = join(directory, name);
  const bytes = readFileSync(path);
  const { length } = readSegment(bytes);
  const lines = bytes.toString('utf8', 0, length).trimEnd().split('\n');
  writeFileSync(path, `${change(lines).join('\n')}\n`);
}

it.each<[what: string, problem: string | null, change: (directory: string) => void]>([
  ['nothing', null, () => undefined],
  [
    'one character',
    'what follows record',
    (directory) => edit(directory, second, (lines) => lines.map((line) => line.replace('"call 100"', '"call 1OO"'))),
  ],
  [
    'one character of the last record',
    'what follows record',
    (directory) =>
      edit(directory, last, (lines) => [...lines.slice(0, -1), (lines.at(-1) ?? '').replace('"time"', '"tame"')]),
  ],
  [
    'two records swapped',
    'what follows record',
    (directory) => edit(directory, first, ([a = '', b = '', c = '', d = '', ...rest]) => [a, b, d, c, ...rest]),
  ],
  ['a record left out', 'what follows record', (directory) => edit(directory, first, (lines) => lines.toSpliced(5, 1))],
  ['a file in the middle missing', 'are missing', (directory) => rmSync(join(directory, second))],
  ['the first file missing', 'records 1 to', (directory) => rmSync(join(directory, first))],
  [
    'two files swapped',
    'does not follow record',
    (directory) => {
      renameSync(join(directory, second), join(directory, 'kept'));
      renameSync(join(directory, third), join(directory, second));
      renameSync(join(directory, 'kept'), join(directory, third));
    },
  ],
  ['the last file missing', 'the log was cut', (directory) => rmSync(join(directory, last))],
  ['the last records cut off', 'the log was cut', (directory) => edit(directory, last, (lines) => lines.slice(0, -3))],
  ['the end of a file cut off', 'are missing', (directory) => truncateSync(join(directory, first), 30_000)],
])('%s: %s', async (_what, problem, change) => {
  const directory = newDirectory(onTestFinished);
  cpSync(whole, directory, { recursive: true });
  change(directory);
  const { problems } = await verifyLog({ directory, root, checkpoints, isPartial: false });
  if (problem === null) expect(problems).toEqual([]);
  else expect(problems.join('\n')).toContain(problem);
});

it('a log whose oldest files are kept elsewhere is whole when that is said', async () => {
  const directory = newDirectory(onTestFinished);
  cpSync(whole, directory, { recursive: true });
  rmSync(join(directory, first));
  expect((await verifyLog({ directory, root, checkpoints, isPartial: true })).problems).toEqual([]);
});

it('a log rewritten from its beginning does not have the signatures of the KMS', async () => {
  const directory = newDirectory(onTestFinished);
  const { audit: other } = await openLog(directory);
  for (let call = 0; call < 200; call++) await other.append(releaseTo(`forged ${call}`));
  await other.close();
  const { problems } = await verifyLog({ directory, root, checkpoints, isPartial: false });
  expect(problems).toEqual([expect.stringContaining('the log was rewritten')]);
});

it('a checkpoint that fits the chain counts only with the signature of the root', async () => {
  const forged = checkpoints.map((checkpoint) => ({ ...checkpoint, time: checkpoint.time + 1 }));
  const { problems } = await verifyLog({ directory: whole, root, checkpoints: forged, isPartial: false });
  expect(problems).toEqual(['a checkpoint is not signed by the root of the log']);
});

it('a checkpoint in a file that is kept elsewhere does not count as compared', async () => {
  const directory = newDirectory(onTestFinished);
  cpSync(whole, directory, { recursive: true });
  rmSync(join(directory, first));
  const { problems } = await verifyLog({ directory, root, checkpoints: atStart, isPartial: true });
  expect(problems).toEqual([expect.stringContaining('is in a file that is not here')]);
});
