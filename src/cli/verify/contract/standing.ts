// Asks the contracts the KMS's question about one machine. No event is read, so a cut search cannot decide.
import { type BootInfo, tcbStatusForPolicy } from '../../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../../attestation/evidence/verified.ts';
import { judgeFirmware } from '../../../attestation/sev-snp/firmware.ts';
import { contractFunction, type Hex } from '../../../kms/policy/chain/abi.ts';
import type { Block, View } from '../../../kms/policy/chain/block.ts';
import { APP, KMS } from '../../../kms/policy/chain/functions.ts';
import { currentRoot, snpMinimum } from '../../../kms/policy/chain/kms-contract.ts';
import type { Question } from '../../../kms/policy/chain/round.ts';
import { decide, type Denial, type Verdict } from '../../../kms/policy/chain/verdict.ts';
import { printableJson } from '../../../lib/encoding/printable.ts';
import { type AppraisalCode, AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { LISTS } from '../../chain/known-calls.ts';
import { isListed } from '../../chain/rows.ts';
import { rootObjection } from './root.ts';

export interface Machine {
  readonly verified: VerifiedAttestation;
  /** Measured values, with the application id that the visitor gave. */
  readonly info: BootInfo;
  /** The root CA key of its KMS; null for another key provider. An enclave measures none. */
  readonly root: Hex | 'in the image' | null;
}

/** Each objection is null where the contract allows the value. */
export interface Standing {
  readonly version: AppraisalError | null;
  readonly image: AppraisalError | null;
  readonly root: AppraisalError | null;
  /** Against the machine as a whole. */
  readonly refusal: AppraisalError | null;
}

const REQUIRES_TCB = contractFunction<[], boolean>('requireTcbUpToDate()', 'bool')();
const REQUIRES_TICKET = contractFunction<[], boolean>('requireLaunchTicket()', 'bool')();

/** Endpoints must agree on the code of each objection. Its words may name their blocks. */
export function standingOf(machine: Machine): Question<Standing> {
  return {
    subject: 'the verdict',
    read: (view) => askContract(view, machine),
    voteOf: ({ version, image, root, refusal }) => [version, image, root, refusal].map((objection) => objection?.code),
  };
}

async function askContract(view: View, machine: Machine): Promise<Standing> {
  const { tcbStatus, objection } = await firmwareOf(view, machine.verified);
  const [verdict, root] = await Promise.all([
    decideNow(view, { ...machine.info, tcbStatus }),
    machine.root === 'in the image' ? null : rootObjection(view, Buffer.from(machine.info.keyProviderInfo, 'hex')),
  ]);
  const causes = verdict.isAllowed ? { version: null, image: null, refusal: null } : await causesOf(view, verdict);
  return { ...causes, root, refusal: causes.refusal ?? root ?? objection };
}

/** A KMS serves by the epochs of the confirmed block. A visitor also demands those of the head, which may be later. */
async function decideNow(view: View, info: BootInfo): Promise<Verdict> {
  const request = { as: 'app', operation: 'app_get_key', info } as const;
  const verdict = await decide(view, request);
  return verdict.isAllowed ? decide({ ...view, confirmed: view.head }, request) : verdict;
}

/** DstackKms may publish a minimum firmware for SEV-SNP, which then gives the machine its status. */
async function firmwareOf(
  view: View,
  verified: VerifiedAttestation,
): Promise<{ readonly tcbStatus: string; readonly objection: AppraisalError | null }> {
  const { platform } = verified;
  const minimum = platform.kind === 'sev-snp' ? await snpMinimum(view) : null;
  if (platform.kind !== 'sev-snp' || minimum === null)
    return { tcbStatus: tcbStatusForPolicy(verified), objection: null };
  const { tcbStatus, tcbProblem } = judgeFirmware(platform.report, minimum);
  const reason = `the machine does not meet the minimum firmware of DstackKms: ${tcbProblem}`;
  return { tcbStatus, objection: tcbProblem === null ? null : new AppraisalError('TCB_STATUS_NOT_ACCEPTED', reason) };
}

/**
 * The contracts give their reason as a sentence, so their getters have to name the cause. Those only choose the code:
 * the machine is refused whatever they say.
 */
async function causesOf(view: View, denial: Denial): Promise<Pick<Standing, 'version' | 'image' | 'refusal'>> {
  const { info, isPending, reason } = denial;
  const block = isPending ? view.confirmed : view.head;
  const appId: Hex = `0x${info.appId}`;
  const refuse = (code: AppraisalCode, text: string): AppraisalError =>
    new AppraisalError(code, isPending ? `${text}; the change that allows it is not confirmed yet` : text);
  if ((await block.probe(view.config.kmsContract, KMS.registeredApps(appId))) === false) {
    const refusal = refuse('APP_NOT_REGISTERED', `DstackKms does not know the application ${appId}`);
    return { version: refusal, image: refusal, refusal };
  }
  const { hasVersion, hasImage, hasDevice, needsTcb, needsTicket } = await rulesAt(view, block, info);
  const unless = (isMet: boolean | null, code: AppraisalCode, text: string): AppraisalError | null =>
    isMet === false ? refuse(code, text) : null;
  const version = unless(
    hasVersion,
    'VERSION_NOT_REGISTERED',
    `the application's contract does not list the version ${info.composeHash}: it was revoked, or never allowed`,
  );
  const image = unless(
    hasImage,
    'IMAGE_NOT_REGISTERED',
    `DstackKms does not list the image ${info.osImageHash}: it was revoked, or never allowed`,
  );
  const refusal =
    version ??
    image ??
    unless(
      hasDevice,
      'DEVICE_NOT_REGISTERED',
      `the application's contract does not list the device ${info.deviceId}`,
    ) ??
    unless(
      !needsTcb || info.tcbStatus === 'UpToDate',
      'TCB_STATUS_NOT_ACCEPTED',
      `the application's contract requires the TCB status UpToDate, and the machine has ${info.tcbStatus || 'none'}`,
    ) ??
    unless(
      !needsTicket,
      'CONTRACT_REFUSED',
      "the application's contract answers only to a launch ticket, which a visitor does not have",
    ) ??
    new AppraisalError('CONTRACT_REFUSED', `the contract refuses this machine, and says ${printableJson(reason)}`);
  // A contract with rules of its own has no list that could vouch for a value.
  return {
    version: hasVersion === true ? null : (version ?? refusal),
    image: hasImage === true ? null : (image ?? refusal),
    refusal,
  };
}

/** What the current epochs list; null where a contract has no such getter. */
async function rulesAt(view: View, block: Block, info: BootInfo) {
  const appId: Hex = `0x${info.appId}`;
  const [root, appEpoch, anyDevice, needsTcb, needsTicket] = await Promise.all([
    currentRoot(view, block),
    block.probe(appId, APP.currentAppEpoch),
    block.probe(appId, APP.allowAnyDevice),
    block.probe(appId, REQUIRES_TCB),
    block.probe(appId, REQUIRES_TICKET),
  ]);
  const has = async (option: 'composeHash' | 'osImage' | 'device', value: string): Promise<boolean | null> => {
    const list = LISTS.find((one) => one.option === option);
    if (list === undefined) return null;
    const [contract, epoch] = list.kind === 'root' ? [view.config.kmsContract, root?.rootEpoch] : [appId, appEpoch];
    return block.probe(contract, isListed({ list, value: `0x${value}` }, BigInt(epoch ?? 0)));
  };
  const [hasVersion, hasImage, hasDevice] = await Promise.all([
    has('composeHash', info.composeHash),
    has('osImage', info.osImageHash),
    anyDevice === true || has('device', info.deviceId),
  ]);
  return { hasVersion, hasImage, hasDevice, needsTcb: needsTcb === true, needsTicket: needsTicket === true };
}
