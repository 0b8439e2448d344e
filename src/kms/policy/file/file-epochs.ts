import { perObject } from '../../../lib/async/per-object.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import type { Authorization, CurrentEpochs, WantedEpochs } from '../../authorization/app-authorizer.ts';
import { rootEpochHash } from '../../keys/keyring.ts';
import type { AppRules, GeneralRules, PolicyParts } from './policy-format.ts';
import { oldestStay } from './stays.ts';

type RootEpochs = Omit<CurrentEpochs, 'appEpoch'>;

/** The root keys that a policy file registers (notes/epochs.md section 8.1); undefined when it lists none. */
export function registeredRoots(general: GeneralRules): RootEpochs | undefined {
  return general.rootEpochs.length === 0 ? undefined : hashedRoots(general);
}

const hashedRoots = perObject(({ rootEpochs, currentRootEpoch }: GeneralRules): RootEpochs => {
  const roots = rootEpochs.map(({ caPubkey, k256Pubkey }) => ({
    rootCaKey: { spki: Buffer.from(caPubkey, 'hex') },
    k256: { publicKey: Buffer.from(k256Pubkey, 'hex') },
  }));
  return {
    rootEpoch: currentRootEpoch,
    rootEpochHash: rootEpochHash(roots.slice(0, currentRootEpoch + 1)),
    latestRootEpoch: roots.length - 1,
    latestRootEpochHash: rootEpochHash(roots),
  };
});

/** The current epoch of each application whose entry is well-formed. */
export const appEpochsOf = perObject(
  (apps: ReadonlyMap<string, AppRules | string>): ReadonlyMap<string, number> =>
    new Map(
      [...apps].flatMap(([id, entry]) => (typeof entry === 'string' ? [] : [[id, entry.currentAppEpoch] as const])),
    ),
);

export const leakMarksOf = perObject(
  (apps: ReadonlyMap<string, AppRules | string>): ReadonlyMap<string, number> =>
    new Map(
      [...apps].flatMap(([id, entry]) =>
        typeof entry === 'string' || entry.leak === undefined ? [] : [[id, entry.leak.appEpoch] as const],
      ),
    ),
);

/**
 * The epochs that come with a positive decision.
 * @param entry undefined for a KMS
 * @throws PolicyError NOT_REGISTERED
 */
export function epochsOf(
  general: GeneralRules,
  apps: PolicyParts['apps'],
  entry: AppRules | undefined,
  wanted: WantedEpochs,
): Pick<Authorization, 'epochs' | 'appRootEpoch' | 'leakedAppEpoch' | 'leakedRootEpoch'> {
  const { leakedRootEpoch } = general;
  const ofLeak = entry === undefined && leakedRootEpoch !== undefined ? { leakedRootEpoch } : {};
  const roots = registeredRoots(general);
  const appEpoch = entry?.currentAppEpoch ?? 0;
  if (roots === undefined) {
    if (appEpoch > 0) throw new PolicyError('NOT_REGISTERED', 'Root epoch not registered');
    return ofLeak;
  }
  // A KMS may take a pending root. Applications are held to the current one at admission.
  if (entry === undefined && (wanted.rootEpoch ?? 0) > roots.latestRootEpoch)
    throw new PolicyError('NOT_REGISTERED', 'Requested root epoch is not registered');
  return {
    epochs: { ...roots, ...oldestStay(apps), appEpoch },
    appRootEpoch: entry?.rootEpoch,
    leakedAppEpoch: entry?.leak?.appEpoch,
    ...ofLeak,
  };
}
