import { bootstrapReportData } from '../../lib/crypto/report-data.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { aggregatedMeasurement } from '../wire/aggregated-measurement.ts';
import { badField, bytesIn, camelCase, type Fields, textIn } from './answer-fields.ts';
import { publicKeysInPem } from './certificate.ts';
import type { Evidence } from './evidence.ts';

const KEY_FIELDS = ['k256_pubkey', 'ca_pubkey'].flatMap((name) => [name, camelCase(name)]);

const CHECKED = ['k256_pubkey', 'ca_pubkey', 'ca_cert', 'public_key', 'measurement', 'bootstrap_info'].flatMap(
  (name) => [name, camelCase(name)],
);

/**
 * Binds evidence to the root keys that a KMS's response states beside it. Operators pin those keys and compare that
 * measurement after a verdict, and the response came over plain HTTP. So no such field may go unchecked, whichever of
 * the others is left out.
 * @param parts of the response that may state them
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function withRootKeys(evidence: Evidence, ...parts: readonly Fields[]): Evidence {
  if (!parts.some((part) => KEY_FIELDS.some((name) => name in part))) return evidence;
  const spellings = (name: string): Fields[] =>
    parts.flatMap((part) => [name, camelCase(name)].map((key) => ({ [name]: part[key] })));
  const stated = (name: string): Uint8Array[] => spellings(name).flatMap((field) => bytesIn(field, name) ?? []);
  const [k256] = stated('k256_pubkey');
  // An application may have a `ca_cert` of its own.
  if (k256 === undefined && stated('ca_pubkey').length === 0) return evidence;
  const lookalike = parts.flatMap((part) => Object.keys(part)).find(isOtherCase);
  if (lookalike !== undefined) throw badField(lookalike, 'is not checked, but some programs read it as one that is');
  // A client that saves `ca_cert` trusts every certificate in it.
  const certificates = spellings('ca_cert').map((field) => textIn(field, 'ca_cert'));
  const roots = [...stated('ca_pubkey'), ...certificates.filter(Boolean).flatMap(publicKeysInPem)];
  const [root] = roots;
  if (root === undefined || k256 === undefined)
    throw badField(root ? 'k256_pubkey' : 'ca_pubkey', 'is missing, so the other root key cannot be checked');
  if (stated('measurement').some((value) => !equalBytes(value, aggregatedMeasurement(evidence.bytes))))
    throw badField('measurement', 'is not that of the evidence beside it: the response was changed');
  // No evidence is made for two values of one key, and none has empty report data.
  const isOnePair =
    roots.every((key) => equalBytes(key, root)) &&
    [...stated('k256_pubkey'), ...stated('public_key')].every((key) => equalBytes(key, k256));
  const reportData = isOnePair ? bootstrapReportData(root, k256) : new Uint8Array();
  return { ...evidence, binding: { to: 'KMS root keys', reportData } };
}

/** Go's JSON reader ignores case, and takes the Kelvin sign for a k. */
function isOtherCase(key: string): boolean {
  const folded = key.normalize('NFKC').toLowerCase();
  return !CHECKED.includes(key) && CHECKED.some((name) => name.toLowerCase() === folded);
}
