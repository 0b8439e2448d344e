import { expect, it } from 'vitest';
import { NO_RECORDS, recordLine } from '../../../src/kms/audit/chain.ts';
import { readProcessLogs } from '../../../src/kms/audit/process-logs.ts';

it('reads the logs of 10,000 processes, and no more', async () => {
  const lines = Array.from({ length: 10_001 }, (_, pid) => {
    const record = recordLine(NO_RECORDS, `"pid":${pid}`).line;
    return Buffer.from(`${JSON.stringify({ msg: 'audit', pid, record })}\n`);
  });
  expect(await readProcessLogs(lines.slice(1))).toHaveLength(10_000);
  await expect(readProcessLogs(lines)).rejects.toThrow('10000 logs: split it by pod or by time');
});
