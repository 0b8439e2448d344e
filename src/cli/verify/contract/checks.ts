// Puts the contract's answer into the checks of a verdict.
import type { Claim } from '../../../attestation/appraisal/claim.ts';
import { kmsRootIn } from '../../../attestation/event-log/kms-root.ts';
import { shownBootInfo } from '../../../attestation/evidence/boot-info.ts';
import { nitroImageHash } from '../../../attestation/evidence/measurements.ts';
import { checkOf, type Findings, firstRefusal, isEnclave } from '../../../attestation/verdict/check.ts';
import type { Confirmed } from '../../../attestation/verdict/examine.ts';
import { expectedChecks } from '../../../attestation/verdict/expected.ts';
import { readExpected } from '../../../attestation/verdict/expected-values.ts';
import type { Request } from '../../../attestation/verdict/request.ts';
import type { Check, CheckName, Refusal } from '../../../attestation/verdict/verdict.ts';
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { Machine, Standing } from './standing.ts';

export interface PlacedStanding extends Standing {
  /** Such as "block 12 of chain 1". */
  readonly place: string;
}

const HASH_BYTES = 32;
const INSTANCE_ID_BYTES = 20;

/**
 * Fails the checks that the contract objects to, and passes those that it vouches for. It never undoes a refusal.
 * @param ask throws PolicyError if the chain cannot be read
 */
export async function withContract(
  given: Findings,
  request: Request,
  appId: Hex,
  ask: (machine: Machine) => Promise<PlacedStanding>,
): Promise<Findings> {
  if (checkOf(given.checks, 'hardware').refusal !== null) return given;
  const found = given.confirmed === null ? given : await withIdentity(given, given.confirmed, request, appId);
  const machine = machineOf(found, appId);
  // The image that the evidence names has been verified by now, but nobody has expected it yet.
  const open = [
    ...(['compose-hash', 'os-image-hash'] as const).filter((name) => checkOf(given.checks, name).tier === 'none'),
    ...(checkOf(given.checks, 'kms-root').tier === 'warning' ? (['kms-root'] as const) : []),
  ];
  const leftOpen = (refusal: Refusal): readonly Check[] => open.map((name) => outcome(found, name, refusal));
  if (machine instanceof Error) return merged(found, leftOpen(machine));
  try {
    return merged(found, checksOf(await ask(machine), machine, found));
  } catch (error) {
    if (!(error instanceof PolicyError)) throw error;
    const outage = new AppraisalError('CHAIN_UNAVAILABLE', error.message);
    // Evidence that is refused in any case must not be called undecided.
    return merged(found, [...leftOpen(firstRefusal(found.checks) ?? outage), outcome(found, 'contract', outage)]);
  }
}

/** Compares the application id, and verifies the image that the evidence names unless the visitor has named one. */
async function withIdentity(found: Findings, confirmed: Confirmed, request: Request, appId: Hex): Promise<Findings> {
  const { launch, appInfo } = confirmed;
  const named = launch?.kind === 'nitro-enclave' ? nitroImageHash(launch.document) : appInfo?.osImageHash;
  const takesImage = request.expected.osImageHash === null && named?.length === HASH_BYTES;
  const expected = readExpected({
    ...(isEnclave(found.checks) ? {} : { appId }),
    ...(takesImage ? { osImageHash: named } : {}),
  });
  const { checks, imageBasis } = await expectedChecks(expected, confirmed, {
    // All checks so far, so that an image that cannot be had leaves no refused evidence undecided.
    claims: found.checks as readonly Claim[],
    images: request.images,
    vouchesForGpus: false,
    composeFile: null,
  });
  const made = checks.filter(({ name, tier }) => tier !== 'none' && name !== 'kms-root');
  return { ...merged(found, made), imageBasis: imageBasis ?? found.imageBasis };
}

/** The values that the hardware has measured, or why there are none to ask about. */
function machineOf({ checks, confirmed }: Findings, appId: Hex): Machine | Refusal {
  const verified = confirmed?.verified;
  const unmeasured = (): Refusal =>
    new AppraisalError('APPLICATION_NOT_MEASURED', 'this evidence names no application that a contract could list');
  if (verified === undefined) return unmeasured();
  const image = checkOf(checks, 'os-image-hash');
  const refusal = checkOf(checks, 'app-id').refusal ?? image.refusal;
  if (refusal !== null) return refusal;
  if (typeof image.value !== 'string')
    return new AppraisalError('IMAGE_NOT_VERIFIABLE', 'the evidence names no OS image');
  const info = { ...shownBootInfo(verified, { view: 'runtime' }), appId: appId.slice(2), osImageHash: image.value };
  // An enclave measures no events. Its image stands for its version, as it does before the KMS.
  if (isEnclave(checks))
    return { verified, info: { ...info, composeHash: image.value, instanceId: '' }, root: 'in the image' };
  // A contract gets short values padded with zeros, and would take them for others.
  if (info.composeHash.length !== HASH_BYTES * 2 || ![0, INSTANCE_ID_BYTES * 2].includes(info.instanceId.length))
    return unmeasured();
  const root = kmsRootIn(Buffer.from(info.keyProviderInfo, 'hex'));
  return { verified, info, root: root === null ? null : `0x${hex(root)}` };
}

function checksOf(standing: PlacedStanding, { root }: Machine, found: Findings): readonly Check[] {
  const { version, image, refusal } = standing;
  const isInImage = root === 'in the image';
  return [
    ...(isInImage && version === null ? [] : [outcome(found, 'compose-hash', version)]),
    // A verified image keeps its tier, which may be a warning.
    ...(image === null ? [] : [outcome(found, 'os-image-hash', image)]),
    isInImage
      ? { name: 'kms-root', tier: 'none', value: null, refusal: null }
      : { ...outcome(found, 'kms-root', standing.root), value: root?.slice(2) ?? null },
    { ...outcome(found, 'contract', refusal), value: standing.place },
  ];
}

function outcome({ checks }: Findings, name: CheckName, refusal: Refusal | null): Check {
  return { ...checkOf(checks, name), tier: refusal === null ? 'affirming' : 'contraindicated', refusal };
}

function merged(found: Findings, made: readonly Check[]): Findings {
  const kept = found.checks.map((check) =>
    check.refusal === null ? (made.find(({ name }) => name === check.name) ?? check) : check,
  );
  const added = made.filter(({ name }) => !kept.some((check) => check.name === name));
  return { ...found, checks: [...kept, ...added] };
}
