// Counts the lines in the reading list of docs/design/auditing.md.
import { globSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');
/** A step has a number, a question, its paths and its lines. The row of a sum has no number. */
const ROW = /^(\| (?:\d+ \|[^|]+\|([^|]+)|\| \*\*so far\*\* \| )\|) [\d,]+ \|$/gm;

/** @param pattern ends in a slash for a whole folder */
const filesOf = (pattern: string): string[] =>
  globSync(pattern.replace(/\/$/, '/**'), { cwd: root }).filter((path) => statSync(join(root, path)).isFile());

function rounded(lines: number): string {
  const unit = lines < 1000 ? 10 : 100;
  return (Math.round(lines / unit) * unit).toLocaleString('en');
}

/**
 * The page with today's figures. A file counts in the first step that names it.
 * @throws if no step names a file of src/ or native/
 */
export function withReadingList(page: string): string {
  const unread = new Set(filesOf('{src,native}/'));
  let sum = 0;
  const counted = page.replace(ROW, (_row, start: string, paths: string | undefined) => {
    const files = [...(paths ?? '').matchAll(/`([^`]+)`/g)].flatMap(([, pattern = '']) => filesOf(pattern));
    const texts = files.filter((path) => unread.delete(path)).map((path) => readFileSync(join(root, path), 'utf8'));
    const lines = texts.join('').split('\n').length - 1;
    sum += lines;
    return `${start} ${rounded(paths === undefined ? sum : lines)} |`;
  });
  if (unread.size > 0) throw new Error(`the reading list for auditors lacks ${[...unread].join(', ')}`);
  return counted;
}
