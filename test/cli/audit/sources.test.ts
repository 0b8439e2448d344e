import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { checkpointsFrom } from '../../../src/cli/audit/checkpoints.ts';
import { processLogsIn } from '../../../src/cli/audit/process-log-file.ts';
import { tailAudit, type TailOptions } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { FIRST_FILE, logWith, printed } from '../../support/kms/audit-files.ts';
import { newDirectory } from '../../support/kms/audit-log.ts';
import { refusedWith } from '../../support/refused-with.ts';

const usage = (text: string) => ({ status: 2, out: [], err: expect.stringContaining(text) });
const tail = (path: string | undefined, options: Partial<TailOptions>) =>
  printed((io) => tailAudit(path, { lines: '10', follow: false, json: false, ...options }, io));

it.each([
  ['UTF-8', Buffer.of(0x7b, 0xc3, 0x28)],
  ['has no checkpoint of an audit log', '{"peer_audit_checkpoints":[]}'],
  ['--checkpoint takes a file or an https:// URL', null],
])('refuses a source of checkpoints: %s', async (text, content) => {
  const file = join(newDirectory(onTestFinished), 'meta.json');
  if (content !== null) writeFileSync(file, content);
  await expect(checkpointsFrom(file)).rejects.toEqual(refusedWith('USAGE', text));
});

it('refuses a root that is no compressed key', async () => {
  const options = { root: ['04'.repeat(33)], checkpoint: [], partial: false, json: false };
  expect(await printed((io) => verifyAudit(logWith(''), options, io))).toEqual(usage('begins with 02 or 03'));
});

it.each([
  [{ lines: 'all' }, '--lines is no number'],
  [{ follow: true }, '--follow needs the folder of a log'],
  [{ rootCa: 'ca.pem' }, '--root-ca needs an https address'],
])('refuses %j with a file', async (options, text) => {
  expect(await tail(join(logWith(''), FIRST_FILE), options)).toEqual(usage(text));
});

it('names a process log that cannot be read', async () => {
  const file = join(newDirectory(onTestFinished), 'gone.log');
  await expect(processLogsIn(file)).rejects.toEqual(refusedWith('USAGE', `cannot read ${file}: ENOENT`));
});

it.each([
  ['the argument is a folder for the copy', '-', 200, {}],
  ['keeps no audit log on a disk', undefined, 200, { logs: [], alarms: [], problems: [] }],
  ['its folder is gone', undefined, 200, { logs: [], alarms: [], problems: ['its folder is gone'] }],
])('says with --admin: %s', async (text, path, status, answer) => {
  const kms = await startFakeServer();
  onTestFinished(kms.close);
  kms.respond = (_, response) => void response.writeHead(status).end(JSON.stringify(answer));
  expect(await tail(path, { admin: kms.url })).toEqual(usage(text));
});
