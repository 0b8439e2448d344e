import { readFileSync } from 'node:fs';

const SPEC = readFileSync(new URL('../../../notes/guest-api-v1.md', import.meta.url), 'utf8');

/** A key of the tables in notes/guest-api-v1.md section 15. Texts are hex but for domain and algorithm. */
export interface KeyVector {
  readonly domain: string;
  readonly algorithm: string;
  readonly key: string;
  readonly publicKey: string;
}

const ALGORITHMS: Readonly<Record<string, string>> = { secp: 'secp256k1', ed: 'ed25519' };

/** The text of a section of the document, up to the next heading. */
function section(number: string): string {
  const start = SPEC.indexOf(`\n### ${number} `);
  if (start < 0) throw new Error(`the document has no section ${number}`);
  const end = SPEC.indexOf('\n##', start + 1);
  return SPEC.slice(start, end < 0 ? undefined : end);
}

/** The cells of each row of a section's tables, without headings. */
function rows(number: string): string[][] {
  return section(number)
    .split('\n')
    .filter((line) => /^\| (?!-)/.test(line))
    .map((line) => line.slice(2, -2).split(' | '));
}

/** `(empty)` is the empty text, and hex in backquotes the bytes of one. */
function domainOf(cell: string): string {
  if (cell === '(empty)') return '';
  return cell.startsWith('`') ? Buffer.from(cell.slice(1, -1), 'hex').toString('utf8') : cell;
}

/** Keys of section 15.1 or 15.3. */
export function keyVectors(number: string): readonly KeyVector[] {
  return rows(number).flatMap(([domain = '', name = '', key = '', publicKey = '']) => {
    const algorithm = ALGORITHMS[name];
    return algorithm === undefined ? [] : [{ domain: domainOf(domain), algorithm, key, publicKey }];
  });
}

/** First entry of the signature chain in section 15.2, by `domain, algorithm`. */
export function signatureVectors(): ReadonlyMap<string, string> {
  return new Map(
    rows('15.2').flatMap(([name = '', signature = '']) => {
      const [, domain = '', short = ''] = /^(.*), (secp|ed)$/.exec(name) ?? [];
      return short === '' ? [] : [[`${domainOf(domain)}, ${ALGORITHMS[short]}`, signature] as const];
    }),
  );
}

/** Items of section 15.4 by name. */
export function chainVector(): ReadonlyMap<string, string> {
  return new Map(rows('15.4').map(([name = '', value = '']) => [name, value]));
}

/** The hex texts of a section that stand alone in backquotes on their line, in order. */
export function loneHex(number: string): readonly string[] {
  return [...section(number).matchAll(/^`([0-9a-f]+)`/gm)].map(([, text = '']) => text);
}

/** The token of section 15.5. */
export function tokenVector(): string {
  return (/```\n([^`]+)```/.exec(section('15.5'))?.[1] ?? '').replaceAll('\n', '');
}
