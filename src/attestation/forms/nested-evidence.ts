import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { camelCase } from './answer-fields.js';
import { bytesOfNumbers, bytesOfText } from './byte-text.js';
import { evidenceKind } from './evidence.js';
import { MAX_EVIDENCE_BYTES } from './unwrap.js';

const MAX_DEPTH = 6;
const MAX_PLACES = 16;
const MAX_KEY_LENGTH = 64;
/** No evidence is shorter. Hashes and keys are, and some begin with the same bytes. */
const MIN_EVIDENCE_LENGTH = 1000;
/** Fields that are read together with those beside them, such as the event log. */
const FIELDS = new Set(['attestation', 'quote', 'intel_quote', 'document'].flatMap((name) => [name, camelCase(name)]));

/**
 * Where an answer holds evidence other than in its own known fields, as paths for jq: gateways list each of their machines.
 * Copies of the answer's own evidence are left out. At most 16.
 */
export function nestedEvidence(answer: unknown): readonly string[] {
  const read = isJsonObject(answer) ? [answer, answer['bootstrap_info'], answer['bootstrapInfo']] : [];
  const own = read.filter(isJsonObject).flatMap((fields) => [...FIELDS].map((name) => fields[name]));
  const places = new Set<string>();
  const search = (parent: unknown, path: string, depth: number): void => {
    if (typeof parent !== 'object' || parent === null || depth > MAX_DEPTH) return;
    for (const [key, value] of Array.isArray(parent) ? parent.entries() : Object.entries(parent)) {
      if (places.size === MAX_PLACES) return;
      if (typeof value === 'string' && own.includes(value)) continue;
      if (!isEvidence(value)) search(value, pathTo(path, key), depth + 1);
      else if (!own.includes(value)) places.add(FIELDS.has(String(key)) ? path : pathTo(path, key));
    }
  };
  search(answer, '', 0);
  return [...places];
}

function pathTo(parent: string, key: string | number): string {
  if (typeof key === 'number') return `${parent || '.'}[${key}]`;
  const shown = key.slice(0, MAX_KEY_LENGTH);
  // People paste the path into a shell, and the server chose the key.
  const escaped = shown.replaceAll(/[^\w./-]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return /^[a-z_]\w*$/i.test(shown) ? `${parent}.${shown}` : `${parent}."${escaped}"`;
}

function isEvidence(value: unknown): boolean {
  if (!(typeof value === 'string' || Array.isArray(value)) || value.length < MIN_EVIDENCE_LENGTH) return false;
  if (value.length > MAX_EVIDENCE_BYTES) return false;
  // Event logs and configurations are long, and decoding takes several passes to refuse them.
  if (typeof value === 'string' && /^[[{]/.test(value)) return false;
  const bytes = typeof value === 'string' ? bytesOfText(value) : bytesOfNumbers(value);
  return bytes !== null && evidenceKind(bytes) !== null;
}
