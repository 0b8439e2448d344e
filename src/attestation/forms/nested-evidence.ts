import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { orNull } from '../../lib/errors/base.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseNsmDocument } from '../nitro/document.ts';
import { parseSnpReport } from '../sev-snp/report.ts';
import { parseQuote } from '../tdx/quote.ts';
import { decodeAttestation } from '../wire/decode.ts';
import { camelCase } from './answer-fields.ts';
import { bytesOfNumbers, bytesOfText } from './byte-text.ts';
import { type EvidenceKind, evidenceKind } from './evidence.ts';
import { PHALA_CHAIN, providerFields } from './providers.ts';
import { MAX_EVIDENCE_BYTES } from './unwrap.ts';

const MAX_DEPTH = 6;
const MAX_PLACES = 16;
const MAX_KEY_LENGTH = 64;
/** No evidence is shorter. Hashes and keys are, and some begin with the same bytes. */
const MIN_EVIDENCE_LENGTH = 1000;
/** Fields that are read together with those beside them, such as the event log. */
const FIELDS = new Set(['attestation', 'quote', 'intel_quote', 'document'].flatMap((name) => [name, camelCase(name)]));
const LOGS = ['event_log', 'tcb_info'].flatMap((name) => [name, camelCase(name)]);
const PARSERS: Readonly<Record<EvidenceKind, (bytes: Uint8Array) => object>> = {
  quote: parseQuote,
  'snp-report': parseSnpReport,
  'nsm-document': parseNsmDocument,
  attestation: decodeAttestation,
};

export interface Place {
  /** As jq writes it. */
  readonly path: string;
  /** The filter of jq that cuts the evidence out, together with its event log. */
  readonly filter: string;
}

/**
 * Where an answer holds evidence other than in its own known fields: gateways list each of their machines.
 * Copies of the answer's own evidence are left out. At most 16.
 */
export function nestedEvidence(answer: unknown): readonly Place[] {
  const read = isJsonObject(answer) ? [answer, answer['bootstrap_info'], answer['bootstrapInfo']] : [];
  const valuesIn = (fields: unknown): unknown[] =>
    isJsonObject(fields) ? [...FIELDS].map((name) => fields[name]).filter(Boolean) : [];
  const atTop = read.flatMap(valuesIn);
  const own = atTop.length === 0 && isJsonObject(answer) ? [providerFields(answer)?.['quote']] : atTop;
  const places = new Map<string, Place>();
  const add = (path: string, filter = path): void => void (places.has(path) || places.set(path, { path, filter }));
  const search = (parent: unknown, path: string, depth: number): void => {
    if (typeof parent !== 'object' || parent === null || depth > MAX_DEPTH) return;
    const ofProvider = isJsonObject(parent) ? providerFields(parent)?.['quote'] : undefined;
    const hasLog = LOGS.some((name) => name in parent);
    for (const [key, given] of Array.isArray(parent) ? parent.entries() : Object.entries(parent)) {
      if (places.size === MAX_PLACES) return;
      const isChain = key === PHALA_CHAIN && isEvidence(ofProvider);
      const value = isChain ? ofProvider : given;
      if (typeof value === 'string' && own.includes(value)) continue;
      if (!isEvidence(value)) search(value, pathTo(path, key), depth + 1);
      else if (own.includes(value)) continue;
      else if (path !== '' && (isChain || FIELDS.has(String(key)))) add(path);
      else
        add(pathTo(path, key), hasLog && !isChain ? `${path || '.'} | .quote = ${pathTo('', key)}` : pathTo(path, key));
    }
  };
  search(answer, '', 0);
  return [...places.values()];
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
  const kind = bytes && evidenceKind(bytes);
  // The first bytes of one long key in twelve are those of evidence.
  return bytes !== null && kind !== null && orNull(VerificationError, () => PARSERS[kind](bytes)) !== null;
}
