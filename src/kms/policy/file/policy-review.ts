import { TCB_STATUSES } from '../../../attestation/dcap/tcb-status.ts';
import {
  SHARED_ENCLAVE_DEVICE_ID,
  SHARED_ENCLAVE_DEVICE_WARNING,
} from '../../../attestation/evidence/legacy-device-id.ts';
import type { PlatformRules } from '../../../attestation/platform-rules.ts';
import { duplicateProblem } from '../../../lib/config/json-problems.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { readEnum } from '../../../lib/encoding/enum.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import type { DuplicateKey } from '../../../lib/encoding/json.ts';
import { FormatError, tryRead } from '../../../lib/errors/format-error.ts';
import { MAX_REVISION, readRevision, revisionNumber } from '../../authorization/revision.ts';
import { isLineage } from './lineage.ts';

// Problems and surprises in a policy file that its schema does not find.

const MASKED_CHIP_DEVICE_ID = hex(sha256(new Uint8Array(64)));

export interface DeviceRules {
  readonly devices: readonly string[];
  /** null when the entry does not have the flag. */
  readonly allowAnyDevice: boolean | null;
}

/** Upstream dstack 0.5 and 0.6 disagree about such an entry, so it is a mistake and allows no device. */
export function isSilentAboutDevices({ allowAnyDevice, devices }: DeviceRules): boolean {
  return typeof allowAnyDevice !== 'boolean' && devices.length === 0;
}

/** No part of a file may decide while it is not known how old the file is. */
export function revisionProblems(
  { revision, basedOn, lineage }: Readonly<Record<string, unknown>>,
  conflicts: readonly DuplicateKey[],
): string[] {
  const isNumber = revision === undefined || revisionNumber.safeParse(revision).success;
  const isOfExport = basedOn === undefined || readRevision(basedOn) !== null;
  return [
    ...conflicts.filter(({ path }) => path[0] === 'revision').map(duplicateProblem),
    ...(isNumber ? [] : [`revision: must be a whole number from 1 to ${MAX_REVISION}`]),
    ...(lineage === undefined || isLineage(lineage) ? [] : ['lineage: must be as the last edit has written it']),
    ...(isOfExport ? [] : ['basedOn: must be as the export has written it']),
  ];
}

export function nullsIn(prefix: string, rules: unknown): string[] {
  if (!isJsonObject(rules)) return [];
  return Object.keys(rules)
    .filter((field) => rules[field] === null)
    .map((field) => `${prefix}${field}: null restricts nothing, so give a value or leave the field out`);
}

/** Names each element of the lists that is not a SHA-256 hash in hex. */
export function hashProblems(
  prefix: string,
  lists: Readonly<Record<string, readonly string[] | null | undefined>>,
): string[] {
  const problems: string[] = [];
  for (const [name, list] of Object.entries(lists))
    if (list?.some((hash) => !/^[0-9a-f]{64}$/.test(hash)))
      for (const problem of elementProblems(prefix + name, list, (hash) => readHex(hash, 32))) problems.push(problem);
  return problems;
}

/** Files written for upstream dstack list "" for platforms without a status. */
export function statusProblems(statuses: readonly string[]): string[] {
  return elementProblems('allowedTcbStatuses', statuses, (status) => status === '' || readEnum(status, TCB_STATUSES));
}

export function deviceWarnings(path: string, { devices, allowAnyDevice }: DeviceRules): string[] {
  if (devices.includes(SHARED_ENCLAVE_DEVICE_ID)) return [`${path}: ${SHARED_ENCLAVE_DEVICE_WARNING}`];
  if (devices.includes(MASKED_CHIP_DEVICE_ID))
    return [`${path}: lists the device id of an AMD host that hides its chip id, which allows every such host`];
  if (allowAnyDevice === true && devices.length > 0)
    return [`${path}: its devices restrict nothing, since allowAnyDevice is true`];
  if (allowAnyDevice !== false || devices.length > 0) return [];
  return [`${path}: denies every device, since it lists none and allowAnyDevice is not true`];
}

/** An empty list of devices can mean any device, so an operator may expect the same of these lists. */
export function platformWarnings(path: string, { platforms, gcpProjects }: PlatformRules): string[] {
  if (platforms?.length === 0) return [`${path}: denies every machine, since platforms is empty`];
  if (gcpProjects?.length === 0) return [`${path}: denies every machine on GCP, since gcpProjects is empty`];
  return [];
}

function elementProblems(path: string, list: readonly string[], read: (element: string) => unknown): string[] {
  return list.flatMap((element, index) => {
    const result = tryRead(() => read(element));
    return result instanceof FormatError ? [`${path}.${index}: ${result.message}`] : [];
  });
}
