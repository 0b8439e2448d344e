// `npm run bench -- --audit`: releases 100,000 keys to 64 callers and compares them with the audit log.
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import autocannon from 'autocannon';
import { bringUp } from '../src/cli/dev/bring-up.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { verifyLog } from '../src/kms/audit/verify-log.ts';
import { appKeyRequest } from './measure.ts';

const CALLERS = 64;

/** @throws Error unless the log is whole and has one record for each key that was released */
export async function benchAudit(workspace: Workspace, calls: number): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log);
  const directory = join(workspace.paths.keys, 'audit');
  const inLog = (): ReturnType<typeof verifyLog> =>
    verifyLog({ directory, root: null, checkpoints: [], isPartial: false });
  try {
    const before = (await inLog()).releases;
    const result = await autocannon({ ...appKeyRequest(running.system), connections: CALLERS, amount: calls });
    const { releases, problems } = await inLog();
    const recorded = releases - before;
    process.stdout.write(
      `${result['2xx']} keys released to ${CALLERS} callers in ${result.duration} s; records in the audit log: ${recorded}\n`,
    );
    if (problems.length > 0 || recorded !== result['2xx'] || recorded !== calls)
      throw new Error(`the audit log does not agree with ${calls} calls: ${problems.join('; ')}`);
  } finally {
    await running.stop();
    closeSync(log);
  }
}
