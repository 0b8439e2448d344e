// `npm run bench -- --backup`: the CPU of a repeated `dstack fleet backup` after a long audit log, and after a tenth of it.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { startPolicyService } from '../src/policy-service/policy-service.js';
import { sparePort } from '../src/cli/dev/free-port.js';
import { practiceFile, replicaTable } from '../src/cli/dev/practice-file.js';
import { PracticeHost } from '../src/cli/dev/practice-host.js';
import { createWorkspace } from '../src/cli/dev/workspace.js';
import { AuditLog } from '../src/kms/audit/audit-log.js';
import { SegmentFiles, segmentNames } from '../src/kms/audit/segment-files.js';
import { AuditKeys } from '../src/kms/audit/log-checkpoint.js';
import { lockIfPossible } from '../src/kms/store/open-key-store.js';
import { K256Key } from '../src/lib/crypto/sign-message.js';
import { hex } from '../src/lib/encoding/hex.js';
import { SILENT } from '../src/lib/log/log.js';
import { cpuMillis } from './measure.js';
import { median } from './median.js';
import { readMachines } from '../src/cli/fleet/folder/machines.js';

const DSTACK = fileURLToPath(new URL('../src/bin/dstack.js', import.meta.url));
const NEW_RECORDS = 1_000;
const ROUNDS = 5;
const BOUND = 1.5;

/** One token for each of 1,000 applications. The padding gives a record the size of a real one. */
const TOKENS = Array.from({ length: NEW_RECORDS }, () => ({
  release: 'IssueJwtSvid',
  appId: hex(randomBytes(20)),
  instanceId: hex(randomBytes(20)),
  composeHash: hex(randomBytes(32)),
  osImageHash: '1'.repeat(64),
  padding: 'x'.repeat(750),
}));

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
async function repeatedBackup(directory: string, older: number): Promise<number> {
  const replica = { name: 'a', port: await sparePort(), adminPort: await sparePort() };
  const { paths } = createWorkspace(directory, { kms: replica.port, agent: await sparePort() }, Date.now() / 1000);
  writeFileSync(paths.policy, '{}\n');
  const policy = await startPolicyService({ policy: paths.policy, host: '127.0.0.1', port: 0 });
  const settings = await practiceFile(directory, policy.url, `https://localhost:${replica.port}`);
  writeFileSync(join(directory, 'fleet.toml'), settings + replicaTable(replica));
  const host = new PracticeHost(directory);
  try {
    await fleet(directory, 'apply', 4);
    const [machine] = readMachines({ directory });
    if (machine === undefined) throw new Error('no machine was described');
    await host.boot(machine);
    await fleet(directory, 'apply');
    await host.stop('a');
    const [keys = ''] = globSync(join(host.disksOf('a'), '*/keys'));
    await addRecords(keys, older);
    // This saves the time of the first fetch. The first backup still verifies every record.
    for (const name of await segmentNames(join(keys, 'audit')))
      cpSync(join(keys, 'audit', name), join(directory, 'audit/a', name));
    const rounds: number[] = [];
    for (let round = 0; round <= ROUNDS; round++) {
      await addRecords(keys, NEW_RECORDS);
      const pid = Number((await host.boot(machine)).pid);
      const before = cpuMillis(pid);
      rounds.push((await fleet(directory, 'backup')) + cpuMillis(pid) - before);
      await host.stop('a');
    }
    const [first, ...repeated] = rounds;
    process.stdout.write(`${older} older records: ${first} ms at first, and then ${repeated.join(', ')} ms\n`);
    return median(repeated);
  } finally {
    await host.close(0);
    await policy.stop();
  }
}

/** Runs the command, and returns its milliseconds of CPU. */
async function fleet(cwd: string, command: string, expected = 0): Promise<number> {
  const before = endedChildrenMillis();
  const child = spawn(process.execPath, [DSTACK, 'fleet', command], { cwd, stdio: ['ignore', 'pipe', 'inherit'] });
  const [output] = await Promise.all([text(child.stdout), once(child, 'close')]);
  if (child.exitCode !== expected) throw new Error(`fleet ${command} exited with ${child.exitCode}:\n${output}`);
  return endedChildrenMillis() - before;
}

/** cutime and cstime of proc(5). */
function endedChildrenMillis(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return (Number(fields[13]) + Number(fields[14])) * 10;
}

/** Writes to the log of a stopped KMS. */
async function addRecords(keys: string, records: number): Promise<void> {
  const k256 = new K256Key(readFileSync(join(keys, 'root-k256.key')));
  const store = new SegmentFiles({
    directory: join(keys, 'audit'),
    segmentBytes: 4 * 2 ** 20,
    lockFile: lockIfPossible,
  });
  const audit = new AuditLog({
    store,
    keys: new AuditKeys(k256),
    root: hex(k256.publicKey),
    random: randomBytes,
    log: SILENT,
  });
  await audit.start();
  for (let done = 0; done < records; done += NEW_RECORDS)
    await Promise.all(TOKENS.map((token) => audit.appendSigned(token)));
  await audit.close();
}
