import { acceptsStatus } from '../../../attestation/dcap/tcb-status.ts';
import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { perObject } from '../../../lib/async/per-object.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { PolicyChange } from '../../authorization/app-authorizer.ts';
import { gpuDenialReasons } from './gpu-denial-reasons.ts';
import { platformDenialReasons } from './platform-denial-reasons.ts';
import type { DenialReason } from '../denial-reason.ts';
import type { AppRules, GeneralRules, KmsRules } from './policy-format.ts';
import type { DeviceRules } from './policy-review.ts';

const HAS_LEAKED = 'compose hash not allowed: this version had keys that leaked';

const leakedVersions = perObject((hashes: readonly string[]) => new Set(hashes));

/** Everything that speaks against an application, in the order and the words of notes/kms.md section 16.3. */
export function appDenialReasons(
  info: BootInfo,
  general: GeneralRules,
  entry: AppRules | undefined,
): readonly DenialReason[] {
  // Nothing else about a machine in the wrong place is worth allowing.
  const misplaced = entry === undefined ? [] : platformDenialReasons(info, entry);
  if (misplaced.length > 0) return misplaced;
  const found = firmwareDenialReasons(info, general);
  const { appId, composeHash, osImageHash, deviceId } = info;
  const path = `apps.${appId}`;
  const knowsImage = allowsImage(info, general, entry);
  if (!knowsImage)
    found.push(denied('OS image is not allowed', entry && addition(path, 'osImages', entry.osImages, osImageHash)));
  if (leakedVersions(general.leakedComposeHashes).has(composeHash)) return [...found, denied(HAS_LEAKED, undefined)];
  if (entry === undefined) {
    const rules = { composeHashes: [composeHash], ...(knowsImage ? {} : { osImages: [osImageHash] }) };
    found.push(
      denied('app not registered', { place: 'apps', text: member(appId, { ...rules, allowAnyDevice: true }) }),
    );
    return found;
  }
  // Whoever wants to start the application could present any ticket, so none is suggested for the list.
  if (!hasTicket(info, entry)) found.push(denied('Invalid launch ticket', undefined));
  if (entry.leak?.composeHashes.includes(composeHash) === true) found.push(denied(HAS_LEAKED, undefined));
  else if (!entry.composeHashes.includes(composeHash)) {
    const change = addition(path, 'composeHashes', entry.composeHashes, composeHash);
    found.push(denied('compose hash not allowed', change));
  }
  if (!allowsDevice(info, entry)) {
    const change = addition(path, 'devices', entry.devices, deviceId);
    found.push(denied('app is not allowed to boot on this device', change));
  }
  return [...found, ...gpuDenialReasons(info, entry)];
}

/**
 * The same for a KMS. Whoever is registered as one gets the root keys, so its measurement and image are not taken from
 * the machine: the operator has to compute them.
 */
export function kmsDenialReasons(info: BootInfo, general: GeneralRules, kms: KmsRules): readonly DenialReason[] {
  const misplaced = platformDenialReasons(info, kms);
  if (misplaced.length > 0) return misplaced;
  const found = firmwareDenialReasons(info, general);
  if (!allowsImage(info, general))
    found.push(denied('OS image is not allowed', { place: 'osImages', text: '"<hash of your image>"' }));
  if (!kms.mrAggregated.includes(info.mrAggregated)) {
    const change = { place: 'kms.mrAggregated', text: '"<measurement that you computed>"' };
    found.push(denied('aggregated MR not allowed', change));
  }
  if (!allowsDevice(info, kms)) {
    const change = addition('kms', 'devices', kms.devices, info.deviceId);
    found.push(denied('KMS is not allowed to boot on this device', change));
  }
  return found;
}

export function allowsImage(
  { osImageHash }: Pick<BootInfo, 'osImageHash'>,
  general: GeneralRules,
  entry?: AppRules,
): boolean {
  return general.osImages.includes(osImageHash) || (entry?.osImages.includes(osImageHash) ?? false);
}

/**
 * Enclaves have no TCB status (""), so the list of statuses does not apply to them. Any other platform's status must be
 * listed.
 */
function firmwareDenialReasons(info: BootInfo, policy: GeneralRules): DenialReason[] {
  const found: DenialReason[] = [];
  if (info.teeVariant !== 'dstack-nitro-enclave' && !acceptsStatus(policy.allowedTcbStatuses, info.tcbStatus)) {
    found.push({ error: new AppraisalError('TCB_STATUS_NOT_ACCEPTED', 'TCB status is not allowed'), change: null });
  }
  if (info.advisoryIds.some((id) => !policy.allowedAdvisoryIds.includes(id))) {
    found.push({ error: new AppraisalError('ADVISORY_NOT_ACCEPTED', 'advisory ID is not allowed'), change: null });
  }
  return found;
}

function hasTicket({ launchTicketHash }: BootInfo, { launchTickets }: AppRules): boolean {
  return launchTickets === null || (launchTicketHash !== undefined && launchTickets.includes(launchTicketHash));
}

function allowsDevice({ deviceId, legacyDeviceId }: BootInfo, list: DeviceRules): boolean {
  return list.allowAnyDevice === true || list.devices.some((id) => id === deviceId || id === legacyDeviceId);
}

function denied(reason: string, change: PolicyChange | undefined): DenialReason {
  return { error: new PolicyError('NOT_REGISTERED', reason), change: change ?? null };
}

/** One more element for a list of the file, or the list itself where it is empty and may be missing. */
function addition(path: string, list: string, present: readonly string[], value: string): PolicyChange {
  return present.length === 0
    ? { place: path, text: member(list, [value]) }
    : { place: `${path}.${list}`, text: JSON.stringify(value) };
}

function member(name: string, value: unknown): string {
  return `${JSON.stringify(name)}: ${JSON.stringify(value)}`;
}
