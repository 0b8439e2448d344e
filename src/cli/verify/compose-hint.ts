import type { EvidenceVerdict } from '../../attestation/verdict/verdict.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';

type Change = readonly [description: string, apply: (text: string) => string];

const KEEP: Change = ['', (text) => text];
const LINE_ENDS: readonly Change[] = [
  KEEP,
  ['with LF line ends in place of CRLF', (text) => text.replaceAll('\r\n', '\n')],
  ['with CRLF line ends', (text) => text.replaceAll(/\r?\n/g, '\r\n')],
];
const ENDINGS: readonly Change[] = [
  KEEP,
  ['without the final newline', (text) => text.replace(/\r?\n$/, '')],
  ['with a final newline', (text) => `${text}\n`],
  ['without the white space around it', (text) => text.trim()],
];
const INDENTS = { 'as JSON on one line': 0, 'indented by 2 spaces': 2, 'indented by 4 spaces': 4 };
/** Each combination is hashed; real files have some kilobytes. */
const MAX_BYTES = 256 * 1024;

/** Why a compose file may have another hash than the measured one: what an editor or git did to it, or what it is instead. */
export function composeHint({ checks }: EvidenceVerdict, file: Uint8Array | null): string | null {
  const measured = checks.find(({ refusal }) => refusal?.code === 'COMPOSE_HASH_MISMATCH')?.value;
  if (file === null || typeof measured !== 'string' || file.length > MAX_BYTES) return null;
  const text = tryRead(() => decodeText(file));
  if (text instanceof FormatError) return `The compose file ${text.message}.`;
  const json = tryRead(() => readJson(text));
  for (const changes of combinations([layoutsOf(json), ENDINGS, LINE_ENDS, encodingsOf(file)])) {
    const changed = changes.reduce((before, [, apply]) => apply(before), text);
    if (hex(sha256(new TextEncoder().encode(changed))) !== measured) continue;
    const how = changes.flatMap(([description]) => description || []).join(' and ');
    return `The compose file would match ${how}. Its hash is over the exact bytes.`;
  }
  if (json instanceof FormatError && text.trimStart().startsWith('{')) return `The compose file ${json.message}.`;
  if (isJsonObject(json) && ['manifest_version', 'runner', 'docker_compose_file'].some((key) => key in json))
    return null;
  return 'This is no app-compose.json. That is the JSON file which holds the Docker Compose file in its field docker_compose_file.';
}

function layoutsOf(json: unknown): readonly Change[] {
  const indents = json instanceof FormatError ? [] : Object.entries(INDENTS);
  return [KEEP, ...indents.map(([name, indent]): Change => [name, () => JSON.stringify(json, null, indent)])];
}

/** Decoding has already dropped the file's own mark. */
function encodingsOf([first]: Uint8Array): readonly Change[] {
  const mark = (text: string): string => `\ufeff${text}`;
  if (first !== 0xef) return [KEEP, ['with a byte order mark', mark]];
  return [
    ['', mark],
    ['without the byte order mark', KEEP[1]],
  ];
}

/** One change of each list; those that change least come first. */
function combinations(lists: readonly (readonly Change[])[]): readonly (readonly Change[])[] {
  return lists.reduce<Change[][]>((all, list) => all.flatMap((some) => list.map((one) => [...some, one])), [[]]);
}
