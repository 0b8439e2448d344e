import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { saysDeviceNotListed } from '../../client/upstream-sentences.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import type { KeyEpochs, PolicyAdvice, PolicyChange, WantedEpochs } from '../authorization/app-authorizer.ts';

const KMS_CONTRACT = 'contract DstackKms';

/** The epochs of a refusal, as far as they are known. */
export interface RefusedEpochs {
  /** As in the response; missing where the policy was not asked. */
  readonly current?: KeyEpochs | undefined;
  readonly wanted?: WantedEpochs | undefined;
}

/** Epochs as arguments of the functions; null for contracts without them. */
type Rows = { readonly root: string; readonly app: string } | null;

/**
 * Advice for a policy that is asked over HTTP, in terms of the contracts behind upstream's auth services (notes/kms.md
 * section 17). They answer with the first check that failed, so the calls are those for this check and for the later
 * ones, which may be missing too.
 * @param epochs null for contracts before dstack 0.6.4. The functions of later ones name an epoch (notes/epochs.md
 *   section 9.5)
 */
export function contractAdvice(
  as: 'app' | 'kms',
  info: BootInfo,
  refusal: Error,
  epochs: RefusedEpochs | null,
): PolicyAdvice {
  const reason = refusal instanceof PolicyError ? refusal.message : '';
  const steps = (as === 'app' ? appSteps : kmsSteps)(info, epochs === null ? null : rowsOf(epochs, reason));
  const failed = steps.findIndex(({ check }) => check.test(reason));
  const image = steps.findIndex(({ check }) => check === IMAGE);
  const advice = { reasons: reason === '' ? [] : [refusal], allowsImage: failed > image };
  const changes = steps.map(({ change }) => change);
  if (as === 'app' && hasNoContract(info, reason))
    return {
      ...advice,
      changes: [...(NOT_DEPLOYED.test(reason) ? [] : changes.slice(image, image + 1)), ...deployment(info)],
    };
  return { ...advice, changes: reason !== '' && !isAboutEntry(reason) ? [] : changes.slice(Math.max(failed, 0)) };
}

/** True for the reasons that registering the machine removes. An unknown one is an application's own rule. */
export function isAboutEntry(reason: string): boolean {
  return (
    /^(app not (registered|deployed)|os image|compose hash|aggregated mr)/i.test(reason) || saysDeviceNotListed(reason)
  );
}

const NOT_DEPLOYED = /^app not deployed/i;

/** The default id is the start of the compose hash, and no contract can be deployed at a chosen address. */
function hasNoContract({ appId, composeHash }: BootInfo, reason: string): boolean {
  return NOT_DEPLOYED.test(reason) || (composeHash.startsWith(appId) && /^($|app not registered)/i.test(reason));
}

function deployment({ deviceId, composeHash }: BootInfo): readonly PolicyChange[] {
  return [
    {
      place: KMS_CONTRACT,
      text: `deployAndRegisterApp(<its owner>, false, false, false, 0x${deviceId}, 0x${composeHash})`,
    },
    {
      place: 'the deployment',
      text: 'deploy the machine again, with the address of the new contract as its application id',
    },
  ];
}

/** A function that registers something, and the check of the contract that needs it. */
interface Step {
  readonly check: RegExp;
  readonly change: PolicyChange;
}

const IMAGE = /os image/i;

function rowsOf({ current, wanted }: RefusedEpochs, reason: string): Rows {
  // DstackKms refuses without asking the contract of the application, which has its epoch.
  const appEpoch = /compose hash|device/i.test(reason) ? current?.appEpoch : undefined;
  return { root: row('root', current?.rootEpoch, wanted?.rootEpoch), app: row('app', appEpoch, wanted?.appEpoch) };
}

/** An entry gives the keys of its epoch. So any but the current one is left for the operator to fill in. */
function row(kind: 'root' | 'app', current: number | undefined, wanted: number | null = null): string {
  if (wanted !== null && wanted !== current) return `<${wanted}, if it may have the keys of that ${kind} epoch>`;
  return current === undefined ? `<current ${kind} epoch>` : String(current);
}

/** In the order in which the contracts check. */
function appSteps({ appId, osImageHash, composeHash, deviceId }: BootInfo, rows: Rows): readonly Step[] {
  const place = `contract DstackApp 0x${appId}`;
  const add = (what: string, hash: string): string =>
    rows === null ? `add${what}(0x${hash})` : `add${what}AtEpoch(${rows.app}, 0x${hash})`;
  return [
    {
      check: /app not registered/i,
      change: {
        place: `${KMS_CONTRACT}, if the id is the address of a DstackApp (else see deployAndRegisterApp)`,
        text: `registerApp(0x${appId})`,
      },
    },
    { check: IMAGE, change: { place: KMS_CONTRACT, text: addToKms('OsImageHash', `0x${osImageHash}`, rows) } },
    { check: /compose hash/i, change: { place, text: add('ComposeHash', composeHash) } },
    { check: /device/i, change: { place, text: add('Device', deviceId) } },
  ];
}

/** Measurement and image of a KMS are for its operator to compute: whoever is registered gets the root keys. */
function kmsSteps({ deviceId }: BootInfo, rows: Rows): readonly Step[] {
  const change = (what: string, hash: string): PolicyChange => ({
    place: KMS_CONTRACT,
    text: addToKms(what, hash, rows),
  });
  return [
    { check: IMAGE, change: change('OsImageHash', '<hash of your image>') },
    { check: /aggregated mr/i, change: change('KmsAggregatedMr', '<measurement that you computed>') },
    { check: /device/i, change: change('KmsDevice', `0x${deviceId}`) },
  ];
}

/** A function of DstackKms; with epochs, for the first to the last one named. */
function addToKms(what: string, hash: string, rows: Rows): string {
  return rows === null ? `add${what}(${hash})` : `add${what}AtEpochs(${rows.root}, ${rows.root}, ${hash})`;
}
