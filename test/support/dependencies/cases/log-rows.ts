import { expect } from 'vitest';
import { isOutage } from '../fault.js';
import { Kms } from '../kms.js';
import { LogReader } from '../log-reader.js';
import { eventually } from '../waiting.js';
import { FAULT_SECONDS, type Row } from './case.js';

/** Asserts that the log comes to have such a line for each key. */
async function showsEveryKey(kms: Kms, message: string): Promise<void> {
  const lines = (): unknown[] =>
    kms.log.lines.filter((line) => line.msg === message && JSON.stringify(line).includes('GetKey'));
  await eventually(() => expect(lines().length).toBeGreaterThanOrEqual(kms.served));
}

const readerOfLog: Row = async (site, _names, fault) => {
  const logReader = new LogReader(site);
  const kms = await Kms.start(site, { logReader });
  await Promise.all([logReader.become(fault), kms.servesEveryKey(FAULT_SECONDS)]);
  await logReader.become('well');
  await showsEveryKey(kms, 'call');
};

const readerOfRecords: Row = async (site, _names, fault) => {
  const logReader = new LogReader(site);
  const kms = await Kms.start(site, { core: { audit: { directory: '' } }, logReader });
  await logReader.become(fault);
  if (isOutage(fault)) {
    expect(await kms.askSteadily(3)).toEqual(Array(3).fill(expect.stringMatching(/^NOT_READY: the audit log/)));
    await kms.isUnreadyFor('audit log');
    await logReader.become('well');
    await kms.log.complains(/the audit log cannot be written.*standard error takes no more lines/);
    await kms.recovers();
  } else await kms.servesEveryKey(FAULT_SECONDS);
  await logReader.become('well');
  await showsEveryKey(kms, 'audit');
};

export const LOG_ROWS: Readonly<Record<string, Row>> = {
  'log reader': readerOfLog,
  'reader of a log with the audit records': readerOfRecords,
};
