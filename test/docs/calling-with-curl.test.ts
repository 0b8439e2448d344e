import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { curl } from '../support/curl.js';
import { follow } from '../support/page.js';
import { startAgent } from '../support/running-agent.js';

const page = readFileSync(new URL('../../docs/guides/calling-with-curl.md', import.meta.url), 'utf8');

/** Mistake, what is sent, status, and the text of the answer. */
const ROWS = [...page.matchAll(/^\| (.+?) \| `(.+?)` \| (\d{3}): (.+) \|$/gm)].map(
  ([, mistake = '', sent = '', status = '', answer = '']) => [mistake, sent, Number(status), answer] as const,
);

it('the first commands of the page work', async () => {
  const { directory } = await startAgent();
  const own = { '/var/run/dstack.sock': directory.dstackSock };
  await (
    await follow('docs/guides/calling-with-curl.md', { folder: directory.path, own })
  )();
});

it('the table of mistakes holds, row by row', async () => {
  const { directory } = await startAgent();
  const answers = [];
  for (const [mistake, sent] of ROWS) {
    const { status, body } = await curl(directory.dstackSock, sent);
    answers.push([mistake, sent, status, described(status, body)]);
  }
  expect(answers).toEqual(ROWS);
  expect(ROWS.length).toBeGreaterThanOrEqual(20);
});

/** The answer as the table writes it. */
function described(status: number, body: string): string {
  if (body.startsWith('<!DOCTYPE html>')) return 'a page';
  const { key, error } = JSON.parse(body) as { readonly key?: string; readonly error?: string };
  if (status === 200) return /^[0-9a-f]{64}$/.test(key ?? '') ? 'the key' : body;
  const text = error ?? '';
  // A code span that contains backquotes has two around it (CommonMark section 6.1).
  return text.includes('`') ? `\`\`${text}${text.endsWith('`') ? ' ' : ''}\`\`` : `\`${text}\``;
}
