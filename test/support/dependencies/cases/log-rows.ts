import { renameSync } from 'node:fs';
import { expect } from 'vitest';
import { Disk } from '../disk.ts';
import { isOutage } from '../fault.ts';
import { Kms } from '../kms.ts';
import { LogReader } from '../log-reader.ts';
import { eventually } from '../waiting.ts';
import { FAULT_SECONDS, type Row } from './case.ts';

/** Asserts that the log comes to have such a line for each key. */
async function showsEveryKey(kms: Kms, message: string): Promise<void> {
  const lines = (): unknown[] =>
    kms.log.lines.filter((line) => line.msg === message && JSON.stringify(line).includes('GetKey'));
  await eventually(() => expect(lines().length).toBeGreaterThanOrEqual(kms.served));
}

/** For a KMS whose audit records go to a log that has failed. */
async function releasesNothingUntil(kms: Kms, mend: () => Promise<void>): Promise<void> {
  expect(await kms.askSteadily(3)).toEqual(Array(3).fill(expect.stringMatching(/^NOT_READY: the audit log/)));
  await kms.isUnreadyFor('audit log');
  await mend();
  await kms.log.complains(/the audit log cannot be written.*standard error takes no more lines/);
  await kms.recovers();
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
  const kms = await Kms.start(site, { core: { audit: { insecure_no_disk: true } }, logReader });
  await logReader.become(fault);
  if (isOutage(fault)) await releasesNothingUntil(kms, () => logReader.become('well'));
  else await kms.servesEveryKey(FAULT_SECONDS);
  await logReader.become('well');
  await showsEveryKey(kms, 'audit');
};

/** `moved` is a rotation by renaming, which the test undoes to read the file. */
const logFile: Row = async (site, _names, fault) => {
  const disk = new Disk(site, 'log');
  const kms = await Kms.start(site, { disk, logFile: 'log' });
  await disk.become(fault);
  await kms.servesEveryKey(FAULT_SECONDS);
  if (fault === 'moved') renameSync(disk.content('elsewhere'), disk.content('log'));
  await disk.become('well');
  await showsEveryKey(kms, 'call');
};

const fileOfRecords: Row = async (site, _names, fault) => {
  const disk = new Disk(site, 'log');
  const kms = await Kms.start(site, { core: { audit: { insecure_no_disk: true } }, disk, logFile: 'log' });
  await disk.become(fault);
  if (isOutage(fault)) await releasesNothingUntil(kms, () => disk.become('well'));
  else await kms.servesEveryKey(FAULT_SECONDS);
  if (fault === 'moved') renameSync(disk.content('elsewhere'), disk.content('log'));
  await showsEveryKey(kms, 'audit');
};

export const LOG_ROWS: Readonly<Record<string, Row>> = {
  'log reader': readerOfLog,
  'reader of a log with the audit records': readerOfRecords,
  'disk of the log file': logFile,
  'disk of a log file with the audit records': fileOfRecords,
};
