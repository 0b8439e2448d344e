import type { Timing } from '../../lib/async/timing.js';
import type { AdmissionRules } from '../admit.js';
import type { Keyring } from '../keyring.js';
import { applicationReport } from './application-report.js';
import type { EpochGuard } from './epoch-guard.js';
import {
  type EpochReport,
  epochRows,
  type Registries,
  registryProblem,
  returnToLeak,
  unconfirmedProblem,
} from './epoch-report.js';
import { NAMED_APPS } from './key-history.js';
import { leakGaps } from './leak-gaps.js';
import type { EpochLogs, NextActivation } from './next-activation.js';
import type { ServedEpochs } from './served-epochs.js';
import { describeSetback } from './setbacks.js';

export interface ReportSources {
  readonly served: ServedEpochs;
  readonly guard: EpochGuard;
  readonly next: NextActivation;
  /** The other replicas. `look` asks them, and never rejects. */
  readonly peers: {
    look(): Promise<void>;
    readonly problems: readonly string[];
    readonly silent: readonly string[];
    readonly nextEpochInUse: string | null;
  };
  readonly rules: AdmissionRules;
  readonly logs: EpochLogs;
  readonly timing: Timing;
}

/** The states from which a root may be activated. */
const AWAITING = new Set(['registered', 'pending', 'unknown']);
const NO_EPOCHS =
  'The policy names no root epoch. A policy service or contract from before dstack 0.6.4 cannot, and then no key can be rotated.';
const FORGETFUL =
  'This KMS has no disk to write to, so a restart makes it forget which epochs it has served: name one in core.audit.directory.';

/**
 * The answer of `dstack kms epochs`, from what each part has last found.
 * @param problems those of asking the policy
 */
export async function reportOf(
  keyring: Keyring,
  registries: Registries,
  problems: readonly string[],
  { served, guard, next, peers, rules, logs, timing }: ReportSources,
): Promise<EpochReport> {
  const { confirmed: registry, head } = registries;
  const mismatch =
    registry === null
      ? null
      : (registryProblem(keyring, registry, served) ??
        unconfirmedProblem(keyring, head) ??
        served.rivalry(keyring, keyring.epochs.length - 1));
  const isRotated = keyring.epochs.length > 1 || served.appEpochs.size > 0;
  const epochs = epochRows(keyring, registries, served);
  const awaited = epochs.slice(keyring.currentEpoch + 1).find(({ state }) => AWAITING.has(state))?.epoch;
  const sources = { policy: rules.authorizer, history: () => logs.history(), timing };
  const apps =
    registry?.rootEpoch === keyring.currentEpoch ? await applicationReport(keyring, registry, awaited, sources) : null;
  const gaps = await leakGaps(rules.authorizer.epochSource, sources.history);
  return {
    epochs,
    applicationProblems: [...(apps?.problems ?? []), ...[...gaps.values()].slice(0, NAMED_APPS)],
    problems: [
      ...returnToLeak(keyring, registry?.rootEpoch ?? keyring.currentEpoch, served),
      ...(mismatch === null ? [] : [mismatch]),
      ...problems,
      ...(served.problem === null ? [] : [`a new epoch cannot be recorded: ${served.problem}`]),
      ...appSetbacks(guard),
      ...peers.problems,
      ...next.problems,
    ],
    notes: [
      ...(apps?.notes ?? []),
      ...(await next.notes(keyring)),
      ...(registry === undefined && rules.authorizer.epochSource.kind !== 'listed' ? [NO_EPOCHS] : []),
      ...peers.silent.map((url) => `${url} gave no answer, so its epochs were not compared with these.`),
      ...(isRotated && served.store.path === null ? [FORGETFUL] : []),
    ],
  };
}

/** The applications whose epoch went back, a sentence each. */
export function appSetbacks(guard: EpochGuard): readonly string[] {
  const all = guard.setbacks();
  const more = all.length > NAMED_APPS ? [`the epochs of ${all.length - NAMED_APPS} more applications went back`] : [];
  return [...all.slice(0, NAMED_APPS).map(describeSetback), ...more, ...guard.stayProblems()];
}
