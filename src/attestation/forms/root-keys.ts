import { bootstrapReportData } from '../../lib/crypto/report-data.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { aggregatedMeasurement } from '../wire/aggregated-measurement.js';
import { badField, bytesIn, camelCase, type Fields } from './answer-fields.js';
import type { Evidence } from './evidence.js';

/**
 * Binds evidence to the root keys that a KMS's response states beside it. Operators pin those keys and compare that
 * measurement after a verdict, and the response came over plain HTTP. So no such field may go unchecked, whichever of
 * the others is left out.
 * @param parts of the response that may state them
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function withRootKeys(evidence: Evidence, ...parts: readonly Fields[]): Evidence {
  const stated = (name: string): Uint8Array[] =>
    parts.flatMap((part) => [name, camelCase(name)].flatMap((key) => bytesIn({ [name]: part[key] }, name) ?? []));
  const are = (name: string, value: Uint8Array): boolean => stated(name).every((one) => equalBytes(one, value));
  const [[root], [k256]] = [stated('ca_pubkey'), stated('k256_pubkey')];
  if (root === undefined && k256 === undefined) return evidence;
  if (root === undefined || k256 === undefined)
    throw badField(root ? 'k256_pubkey' : 'ca_pubkey', 'is missing, so the other root key cannot be checked');
  if (stated('measurement').length > 0 && !are('measurement', aggregatedMeasurement(evidence.bytes)))
    throw badField('measurement', 'is not that of the evidence beside it: the response was changed');
  // No evidence is made for two values of one key, and none has empty report data.
  const isOnePair = are('ca_pubkey', root) && are('k256_pubkey', k256) && are('public_key', k256);
  const reportData = isOnePair ? bootstrapReportData(root, k256) : new Uint8Array();
  return { ...evidence, binding: { to: 'KMS root keys', reportData } };
}
