import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import { exportAudit, type ExportOptions, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { checkpointJson } from '../../../src/kms/audit/read-checkpoint.ts';
import { filesOf, FIRST_FILE, linesOf, logWith, printed, rehashed, textOf } from '../../support/kms/audit-files.ts';
import { auditKeys, newDirectory, openLog, releaseOf, root } from '../../support/kms/audit-log.ts';

const APP = 'ab'.repeat(20);

/** Starts a KMS's log, releases `count` keys and stops. */
async function run(directory: string, count: number): Promise<string> {
  const { audit } = await openLog(directory);
  await Promise.all(Array.from({ length: count }, (_, call) => audit.append(releaseOf(APP, `call ${call}`))));
  await audit.close();
  return directory;
}

// Header, start, signature, releases 4 to 8, signature.
const clean = await run(newDirectory(afterAll), 5);
const lines = linesOf(clean);
const text = textOf(lines);
const withoutSignatures = lines.filter((line) => !line.includes('"checkpoint"'));

async function verify(directory: string, ...checkpoint: string[]): Promise<[number, string]> {
  const { status, out } = await printed((io) =>
    verifyAudit(directory, { root: [root], checkpoint, partial: false, json: false }, io),
  );
  return [status, out.join('\n')];
}
const exported = (directory: string, options: ExportOptions = {}) =>
  printed((io) => exportAudit(directory, options, io));
const tail = (directory: string) =>
  printed((io) => tailAudit(directory, { lines: '10', follow: false, json: true }, io));

it('verifies, shows and exports the record of a token', async () => {
  const directory = newDirectory(onTestFinished);
  const { audit } = await openLog(directory);
  const token = { id: '01', subject: `spiffe://a.test/app/${APP}`, audiences: ['vault'], issuedAt: 1, expiresAt: 301 };

  await audit.append({ ...releaseOf(APP, 'call'), method: 'IssueJwtSvid', token });
  await audit.close();
  expect(await verify(directory)).toEqual([0, expect.stringMatching(/releases +1/)]);
  const shown = await printed((io) => tailAudit(directory, { lines: '10', follow: false, json: false }, io));
  expect(shown.out).toEqual([expect.stringMatching(/IssueJwtSvid {2}app abab.* token for \["vault"\]$/)]);
  const { out } = await exported(directory, { appId: APP });
  expect(out.map((line): unknown => JSON.parse(line))).toMatchObject([{ release: 'IssueJwtSvid', token }]);
});

describe('audit verify', () => {
  const many = textOf(rehashed([...lines, ...Array.from({ length: 2001 }, () => lines[3] ?? '')]));

  it.each<[string, number, RegExp, string]>([
    ['a clean log', 0, /^The log is whole up to record 8, signed at 20\S+Z\.\n {2}- its end may be/, text],
    ['an unsigned end', 0, /up to record 2,.*\n.*no signature covers records 4 to 8/, textOf(lines.slice(0, -1))],
    ['no signature', 1, /no record is signed/, textOf(rehashed(withoutSignatures))],
    ['too many unsigned records', 1, /no signature among records 10 to 2010/, many],
    ['CRLF', 1, /line ends were changed/, text.replaceAll('\n', '\r\n')],
    ['a byte order mark', 1, /its beginning was changed/, `\ufeff${text}`],
    ['deep nesting', 1, /what follows record 9/, `${text}{"n":10,"a":${'['.repeat(8e6)}\n`],
  ])('%s: exit %i, %s', async (_, status, says, content) => {
    expect(await verify(logWith(content))).toEqual([status, expect.stringMatching(says)]);
  });

  it('accepts the longest unsigned runs that a KMS writes', async () => {
    expect(await verify(await run(newDirectory(onTestFinished), 3000))).toEqual([
      0,
      expect.stringMatching(/releases +3000/),
    ]);
  });

  it('does not let a restart hide that signatures were removed', async () => {
    const few = logWith(textOf(rehashed(withoutSignatures)));
    expect(await verify(await run(few, 0))).toEqual([
      0,
      expect.stringContaining('records 1 to 8 only after a restart'),
    ]);
    expect(await verify(await run(logWith(many), 0))).toEqual([1, expect.stringContaining('no signature among')]);
  });

  it('fails for a saved checkpoint of a log that was removed, and names the other logs that a peer knows', async () => {
    const { checkpoint: now } = JSON.parse(lines[2] ?? '') as { checkpoint: object };
    const old = checkpointJson(auditKeys.sign({ log: '01'.repeat(16), count: 40, head: 'aa'.repeat(32), time: 1 }));
    const saved = (meta: object): string => {
      const file = join(newDirectory(onTestFinished), 'meta.json');
      writeFileSync(file, JSON.stringify(meta));
      return file;
    };
    expect(await verify(clean, saved({ audit_checkpoint: old }), saved({ audit_checkpoint: now }))).toEqual([
      1,
      expect.stringContaining('knows only logs that are not here'),
    ]);
    expect(await verify(clean, saved({ audit_checkpoint: old, peer_audit_checkpoints: [now] }))).toEqual([
      0,
      expect.stringContaining('each must be the log of another replica'),
    ]);
  });

  it('says how far a checkpoint reaches, reads it as a saved response, and verifies its signature', async () => {
    const { checkpoint } = JSON.parse(lines[2] ?? '') as { checkpoint: object };
    const file = join(newDirectory(onTestFinished), 'meta.json');
    writeFileSync(file, `\ufeffHTTP/1.1 200 OK\r\n\r\n${JSON.stringify({ audit_checkpoint: checkpoint })}`);
    expect(await verify(clean, file)).toEqual([
      0,
      expect.stringMatching(/confirms it up to record 2, .*may be missing/),
    ]);
    writeFileSync(file, JSON.stringify({ audit_checkpoint: { ...checkpoint, timestamp: 1 } }));
    expect(await verify(clean, file)).toEqual([1, expect.stringContaining('not signed by the root')]);
  });
});

describe.each([
  ['export', exported],
  ['tail', tail],
])('audit %s', (_name, read) => {
  it.each<[string, number, number[], RegExp, string]>([
    ['a clean log', 0, [4, 5, 6, 7, 8], /^$/, text],
    ['a changed byte', 1, [4, 6, 7, 8], /skipped record 5$/, text.replace('call 1', 'call x')],
    [
      'a removed line',
      1,
      [4, 6, 7, 8],
      /skipped record 5\n.*record 6 cannot be checked/,
      textOf(lines.toSpliced(4, 1)),
    ],
    ['half a line', 1, [4, 6, 7, 8], /skipped record 5\n/, text.replace(/call 1.*/, '')],
    ['a damaged header', 1, [4, 5, 6, 7, 8], /skipped record 1$/, text.replace('"time"', '"tame"')],
    ['a damaged last newline', 1, [4], /follows record 4/, `${lines.slice(0, 5).join('\n')}x\0`],
    ['a copy cut short', 1, [4], /cut short after record 4/, text.slice(0, text.indexOf('call 1'))],
    ['a crash', 0, [4], /incomplete after record 4/, `${text.slice(0, text.indexOf('call 1'))}\0`],
    ['an emptied file', 1, [], /no record/, ''],
  ])('%s: exit %i with records %j', async (_, expected, numbers, says, content) => {
    const { status, out, err } = await read(logWith(content));
    expect([status, out.map((line) => (JSON.parse(line) as { n: number }).n), err]).toEqual([
      expected,
      numbers,
      expect.stringMatching(says),
    ]);
  });

  it('names the damaged end that a KMS has moved aside', async () => {
    const directory = await run(logWith(text.replace('call 1', 'call x')), 1);
    expect(await read(directory)).toMatchObject({ status: 1, err: expect.stringContaining('.damaged-') });
  });
});

describe('audit export', () => {
  it('includes the logs that were set aside, prints each record once, and reports damage there', async () => {
    const directory = await run(newDirectory(onTestFinished), 2);
    const own = (await exported(directory)).out;
    cpSync(clean, join(directory, 'earlier-a'), { recursive: true });
    cpSync(clean, join(directory, 'earlier-a.2'), { recursive: true });
    mkdirSync(join(directory, 'earlier-b'));
    for (const file of filesOf(directory)) cpSync(file, join(directory, 'earlier-c', basename(file)));
    const out = [...(await exported(clean)).out, ...own];
    expect(out).toHaveLength(7);
    expect(await exported(directory)).toEqual({ status: 0, out, err: '' });
    cpSync(logWith(text.replace('call 1', 'call x')), join(directory, 'earlier-d'), { recursive: true });
    expect(await exported(directory)).toMatchObject({ status: 1, err: expect.stringContaining('earlier-d') });
  });

  it('needs the oldest files, unless --partial or --since says otherwise', async () => {
    const directory = await run(newDirectory(onTestFinished), 100);
    rmSync(filesOf(directory)[0] ?? '');
    expect(await exported(directory)).toMatchObject({ status: 1, err: expect.stringContaining('records 1 to') });
    for (const options of [{ partial: true }, { since: '2099-01-01' }])
      expect(await exported(directory, options)).toMatchObject({ status: 0, err: '' });
  });

  it.each<[ExportOptions, number, number]>([
    [{ appId: `0X${APP.toUpperCase()}` }, 0, 5],
    [{ appId: APP.slice(0, 8) }, 0, 5],
    [{ appId: 'cd'.repeat(20) }, 1, 0],
    [{ appId: '' }, 2, 0],
    [{ appId: 'ab'.repeat(32) }, 2, 0],
    [{ since: '1700000000' }, 0, 5],
    [{ since: '01/12/2026' }, 2, 0],
    [{ until: '2026-02-30' }, 2, 0],
    [{ since: '2026-02-02', until: '2026-02-01' }, 2, 0],
  ])('%j: exit %i, %i releases', async (options, status, length) => {
    expect(await exported(clean, options)).toMatchObject({ status, out: { length } });
  });
});

describe('the format version', () => {
  const marked = (member: string): string => textOf(rehashed([lines[0]?.replace('"version":1,', member) ?? '']));

  it('is 1, also in a log without it', async () => {
    expect(lines[0]).toContain('"segment":{"version":1,');
    expect((await verify(await run(logWith(marked('')), 1)))[0]).toBe(0);
  });

  it('of a later release is named, and a KMS leaves that log alone', async () => {
    const content = `${marked('"version":2,')}a record of another form\n`;
    const directory = logWith(content);
    expect(await verify(directory)).toEqual([1, expect.stringContaining('format version 2')]);
    const { audit } = await openLog(directory);
    await expect(audit.append(releaseOf(APP, 'peer'))).rejects.toMatchObject({ code: 'NOT_READY' });
    expect(audit.problem).toContain('format version 2');
    await audit.close();
    expect(readFileSync(join(directory, FIRST_FILE), 'utf8')).toBe(content);
  });
});
