import { expect, it, vi } from 'vitest';
import { dstack } from '../../../support/bin/run-dstack.ts';
import { capturePath } from '../../../support/conformance.ts';

const ROOT = '02e4a61063dba942829b3dcdf04b4c92c09d7687450ab7b800fa874b976c89ff87';
const BOTH_RELEASES = /^\{"n":4,.*\n\{"n":5,.*\n$/;

it.each([
  ['verify clean/audit', 0, /whole up to record 5, signed at 2026-12-25T06:57:34/],
  [`verify audit/unsigned --root ${ROOT}`, 1, /no record is signed/],
  ['verify audit/unsigned-end', 0, /no signature covers records 4 to 6/],
  ['verify audit/crlf', 1, /line ends were changed/],
  ['export audit/damaged', 1, /^\{"n":5,.*what follows record 3 was changed, or is damaged; skipped record 4/s],
  ['export clean/audit --app-id 42070d8b', 0, BOTH_RELEASES],
  ['export clean/audit --since 01/12/2026', 2, /--since must be a date in ISO 8601/],
  ['export clean/audit --until 2026-12-25T08:00', 0, BOTH_RELEASES],
])('dstack audit %s: exit %i', async (line, expected, says) => {
  vi.stubEnv('TZ', 'Asia/Tokyo');
  const [command = '', folder, ...options] = line.split(' ');
  const { status, stdout, stderr } = await dstack(['audit', command, capturePath(`inputs/${folder}`), ...options]);
  expect([status, stdout.toString() + stderr]).toEqual([expected, expect.stringMatching(says)]);
});
