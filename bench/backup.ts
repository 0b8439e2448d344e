// `npm run bench -- --backup`: the CPU of a repeated `dstack fleet backup` after a long audit log, and after a tenth of it.
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { segmentNames } from '../src/kms/audit/segment-files.ts';
import { addRecords, tokenRelease } from './long-log.ts';
import { cpuMillis } from './measure.ts';
import { median } from './median.ts';
import { withOneReplica } from './one-replica.ts';
import { costOfNode } from './users/command.ts';

const DSTACK = fileURLToPath(new URL('../src/bin/dstack.js', import.meta.url));
const NEW_RECORDS = 1_000;
const ROUNDS = 5;
const BOUND = 1.5;

/** One token for each of 1,000 applications. */
const TOKENS = Array.from({ length: NEW_RECORDS }, () => tokenRelease());

/** @throws Error above the bound */
export async function benchBackup(directory: string, records: number): Promise<void> {
  if (!(records >= 10 * NEW_RECORDS)) throw new Error(`give at least ${10 * NEW_RECORDS} records`);
  const short = await repeatedBackup(join(directory, 'short'), records / 10);
  const ratio = (await repeatedBackup(join(directory, 'long'), records)) / short;
  process.stdout.write(
    `CPU of a repeated backup, ${records} ÷ ${records / 10}: ${ratio.toFixed(2)} (bound ${BOUND})\n`,
  );
  if (!(ratio <= BOUND)) throw new Error('the bound is missed');
}

/** Milliseconds of CPU, of the command and its one replica together. */
function repeatedBackup(directory: string, older: number): Promise<number> {
  return withOneReplica(directory, DSTACK, async ({ host, machine, keys }) => {
    await addRecords(keys, TOKENS, older);
    // This saves the time of the first fetch. The first backup still verifies every record.
    for (const name of await segmentNames(join(keys, 'audit')))
      cpSync(join(keys, 'audit', name), join(directory, 'audit', machine.name, name));
    const rounds: number[] = [];
    for (let round = 0; round <= ROUNDS; round++) {
      await addRecords(keys, TOKENS, NEW_RECORDS);
      const pid = Number((await host.boot(machine)).pid);
      const before = cpuMillis(pid);
      const { cpuMs } = await costOfNode([DSTACK, 'fleet', 'backup'], directory);
      rounds.push(Math.round(cpuMs + cpuMillis(pid) - before));
      await host.stop(machine.name);
    }
    const [first, ...repeated] = rounds;
    process.stdout.write(`${older} older records: ${first} ms at first, and then ${repeated.join(', ')} ms\n`);
    return median(repeated);
  });
}
