import type { PolicyAdvice } from '../../app-authorizer.js';
import { isAboutEntry } from '../contract-advice.js';
import type { Question } from './questions.js';
import type { Denial } from './verdict.js';

/** The contract names only its first objection. So the advice is the command that finds them all, and knows the owners. */
export function chainAdvice(
  refusal: Error,
  { as, wanted }: Question,
  { info, reason, isPending }: Denial,
): PolicyAdvice {
  // Whoever is registered as a KMS gets the root keys, so its operator computes these values.
  const machine =
    as === 'kms'
      ? '--mr-aggregated <measurement that you computed> --os-image <hash of your image> --kms-device'
      : `--app-id ${info.appId} --compose-hash ${info.composeHash} --os-image ${info.osImageHash} --device`;
  const text = `dstack chain register --config kms.toml ${machine} ${info.deviceId}`;
  const epochs = [selector('root', wanted?.rootEpoch), selector('app', wanted?.appEpoch)].filter((flag) => flag !== '');
  const note = epochs.length === 0 ? '' : ` (add ${epochs.join(' ')} if it may have the keys that it asked for)`;
  return {
    reasons: [refusal],
    changes: isPending || !isAboutEntry(reason) ? [] : [{ place: `a terminal, for the transactions${note}`, text }],
    allowsImage: false,
  };
}

function selector(kind: 'root' | 'app', epoch: number | null = null): string {
  return epoch === null ? '' : `--${kind}-epoch ${epoch}`;
}
