// `npm run lint -- versions`: a version number in the prose of a user's page must name its product, because dstack-node
// and upstream dstack both have a 0.5 and a 0.6. Write "dstack-node 0.5" for ours, and "upstream dstack 0.5" for theirs.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const root = dirname(import.meta.dirname);

const PAGES = ['README.md', 'ARCHITECTURE.md', 'SECURITY.md', 'CONTRIBUTING.md', 'docs/**/*.md', 'sdk/*/README.md'];
/** Its ratios, such as 0.8, look like versions. */
const PAGE_OF_FIGURES = 'docs/performance.md';
/** Patterns. The last is a package of npm with a scope, as in "`@phala/dcap-qvl` 0.7.4". */
const PRODUCTS = ['dstack-node', 'dstack', 'SDK', 'dstack-sdk', 'py-spiffe', 'java-spiffe', '`@[\\w/-]+`'];

const CODE_BLOCK = /^ *```[^]*?^ *```$/gm;
const LINK_TARGET = /\]\([^)\s]+\)/g;
const CODE_SPAN = /`[^`]*`/g;
/** A paragraph, or one row of a table. */
const PASSAGE = /^\|.*|^.+(?:\n(?!\|).+)*/gm;

/** "0.5" and "0.6.4", but neither a figure such as "0.93" or "0.5 s", nor a part of an address. */
const VERSION = String.raw`(?<![\w.])0\.\d(?:\.\d+)?(?!\.?\d|\s?(?:%|(?:s|ms|MiB|GB|times|cores)\b))`;
/** One name serves a whole list, as in "dstack-node 0.4 to 0.6". */
const VERSIONS = new RegExp(String.raw`${VERSION}(?:(?:,|\s+(?:to|and|or))\s+${VERSION})*`, 'g');
/** The end of the text before a version, as in "dstack " or "dstack before ". */
const PRODUCT = new RegExp(String.raw`(?<![\w-])(${PRODUCTS.join('|')})\s+(?:(?:before|after)\s+)?$`);

/** Keeps the line breaks, so that line numbers stay. */
const blanked = (text: string): string => text.replaceAll(/[^\n]/g, '_');

function proseOf(page: string): string {
  return page
    .replaceAll(CODE_BLOCK, blanked)
    .replaceAll(LINK_TARGET, blanked)
    .replaceAll(CODE_SPAN, (span) => (span.startsWith('`@') ? span : blanked(span)));
}

/** What is wrong with the version at this offset of a passage, or null. */
function mistakeAt(passage: string, offset: number): string | null {
  const product = PRODUCT.exec(passage.slice(0, offset))?.[1];
  if (product === undefined) return 'names no product: put "dstack-node" or "upstream dstack" before it';
  if (product === 'dstack' && !/upstream/i.test(passage)) return 'could be read as ours: write "upstream dstack"';
  return null;
}

let checked = 0;
for (const name of globSync(PAGES, { cwd: root, exclude: [PAGE_OF_FIGURES] })) {
  const prose = proseOf(readFileSync(join(root, name), 'utf8'));
  for (const passage of prose.matchAll(PASSAGE)) {
    for (const version of passage[0].matchAll(VERSIONS)) {
      checked++;
      const mistake = mistakeAt(passage[0], version.index);
      if (mistake === null) continue;
      const line = prose.slice(0, passage.index + version.index).split('\n').length;
      console.error(`${name}:${line}: ${version[0]} ${mistake}`);
      process.exitCode = 1;
    }
  }
}
if (checked === 0) throw new Error('no version found: the patterns of this check no longer fit');
