import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';

const checkout = join(import.meta.dirname, '../..');

it('every example of GET /GetQuote names its encoding', () => {
  const listed = execFileSync('find', ['README.md', 'docs', 'examples', 'deploy', '-name', '*.md'], { cwd: checkout });
  // The other specifications quote requests to upstream's agent, which has no such parameter.
  const pages = String(listed).match(/^(?!docs\/spec\/(?!api\.md)).+$/gm) ?? [];
  const examples = pages.flatMap(
    (page) =>
      readFileSync(join(checkout, page), 'utf8').match(/(?:localhost\/GetQuote(?!\S* -d)|GetQuote\?)\S*/g) ?? [],
  );
  expect(examples.length).toBeGreaterThan(1);
  expect(examples.filter((example) => !example.includes('encoding='))).toEqual([]);
});
