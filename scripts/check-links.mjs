// `node scripts/check-links.mjs [folder]`: fails on links in Markdown files and in messages that lead to no file, or to no
// heading of it. A packed page or a message must also lead to a file of the npm package. Addresses in the web are not asked.
import { existsSync, globSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { packedFiles } from './packed-files.ts';
import { root as checkout } from './setup.mjs';

const root = process.argv[2] ?? checkout;
const SKIPPED = /(^|\/)(node_modules|target|dist|build|vectors|corpus)(\/|$)/;
const FENCE = /^ *```[^]*?^ *```$/gm;

/** Blank lines in place of code blocks, so that line numbers stay. */
const withoutCode = (text) => text.replace(FENCE, (block) => block.replace(/[^\n]/g, ''));

/** The anchor that GitHub gives a heading. */
const anchorOf = (heading) =>
  heading
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\p{M}_ -]/gu, '')
    .trim()
    .replaceAll(' ', '-');

const anchors = new Map();
function anchorsOf(path) {
  if (!anchors.has(path)) {
    const seen = new Map();
    const names = [...withoutCode(readFileSync(path, 'utf8')).matchAll(/^#{1,6} (.*)$/gm)].map(([, heading]) => {
      const name = anchorOf(heading);
      const count = seen.get(name) ?? 0;
      seen.set(name, count + 1);
      return count === 0 ? name : `${name}-${count}`;
    });
    anchors.set(path, new Set(names));
  }
  return anchors.get(path);
}

const packed = await packedFiles(root);

/** A folder is packed if one of its files is. */
function isPacked(path) {
  const name = relative(root, path);
  return packed.some((file) => file === name || file.startsWith(`${name}/`));
}

/** True if `index` is in a line of a comment, or behind the `//` of one. */
function isInComment(text, index) {
  return /^\s*\/?\*|(^|\s)\/\/ /.test(text.slice(text.lastIndexOf('\n', index) + 1, index));
}

/** @returns what is wrong with a link, or null */
function mistake(from, target, mustBePacked) {
  if (/^[a-z]+:/.test(target)) return null;
  const [file, anchor] = target.split('#');
  const path = file === '' ? from : join(dirname(from), decodeURI(file));
  if (!existsSync(path)) return 'there is no such file';
  if (mustBePacked && !isPacked(path)) return 'the npm package does not have this file';
  if (anchor === undefined || statSync(path).isDirectory() || !path.endsWith('.md')) return null;
  return anchorsOf(path).has(anchor) ? null : 'there is no such heading';
}

let checked = 0;
for (const name of globSync('**/*.md', { cwd: root, exclude: (path) => SKIPPED.test(path) })) {
  const path = join(root, name);
  const text = withoutCode(readFileSync(path, 'utf8'));
  for (const { 1: target, index } of text.matchAll(/\]\(([^)\s]+)\)/g)) {
    checked++;
    const wrong = mistake(path, target, isPacked(path));
    if (wrong === null) continue;
    console.error(`${relative(root, path)}:${text.slice(0, index).split('\n').length}: ${target}: ${wrong}`);
    process.exitCode = 1;
  }
}
// Messages name a page as docs/page.md#anchor, or as "Heading" in docs/page.md. Comments may name pages that are not packed.
for (const name of globSync('src/**/*.ts', { cwd: root })) {
  const text = readFileSync(join(root, name), 'utf8');
  for (const { 1: heading, 2: page, index } of text.matchAll(
    /(?:"([^"\n]+)" in )?\b((?:docs\/[\w./-]+|ARCHITECTURE|CONTRIBUTING)\.md(?:#[\w-]+)?)/g,
  )) {
    const target = heading === undefined ? page : `${page}#${anchorOf(heading)}`;
    const wrong = mistake(join(root, 'README.md'), target, !isInComment(text, index));
    if (wrong === null) continue;
    console.error(`${name}:${text.slice(0, index).split('\n').length}: ${target}: ${wrong}`);
    process.exitCode = 1;
  }
}
if (checked === 0) throw new Error('no link found: the pattern of this check no longer fits');
