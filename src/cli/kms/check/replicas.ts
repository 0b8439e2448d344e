import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import {
  compareWithPeer,
  describeComparison,
  lackedEpoch,
  type OwnState,
  type PeerState,
  readPeerState,
} from '../../../kms/replicas/peer-state.ts';
import { sharedSettings } from '../../../kms/replicas/shared-settings.ts';
import { JsonFields } from '../../../lib/encoding/json-fields.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import { callUrl, type UrlAnswer } from '../../call-url.ts';
import { hasStoredKeys } from './key-directory.ts';
import { askPolicy } from './policy.ts';
import { storedRoots } from './registered-roots.ts';
import { PATIENCE_MS, type Trial, trial } from './trial.ts';

const MAX_ANSWER = 2 * 1024 * 1024;

/** Compares this configuration, its policy and its roots with each peer. An upgrade may differ, but not lack a root. */
export function tryReplicas(config: KmsConfig): readonly Promise<Trial>[] {
  let state: Promise<OwnState> | undefined;
  return config.audit.peers.map((url) =>
    trial('replica', url, async () => {
      const [own, peer] = await Promise.all([(state ??= ownState(config)), ask(url).catch(messageChain)]);
      if (typeof peer === 'string') return { status: 'warning', says: `not compared: ${peer}` };
      const epoch = lackedEpoch(own.roots, peer);
      if (epoch !== null)
        return {
          status: 'failed',
          says: `serves root epoch ${epoch}, whose root this KMS lacks: give this KMS the newest policy, and let it fetch that root`,
        };
      const comparison = compareWithPeer(own, peer);
      if (comparison.differences.length > 0 || comparison.notCompared !== '')
        return { status: 'warning', says: describeComparison(comparison) };
      return { says: own.roots.length > 0 ? describeComparison(comparison) : 'has the same policy and settings' };
    }),
  );
}

/** GetMeta of another KMS, whose certificate is not checked. */
export const askMeta = (url: string): Promise<UrlAnswer> =>
  callUrl(new URL('/prpc/KMS.GetMeta?json', url), { message: {}, timeoutMs: PATIENCE_MS, maxAnswer: MAX_ANSWER });

async function ask(url: string): Promise<PeerState> {
  const { status, body } = await askMeta(url);
  if (status !== 200) throw new FormatError(`its answer has status ${status}`);
  const text = Buffer.from(body).toString('utf8');
  return readPeerState(JsonFields.parse(text, 'its answer', MAX_ANSWER, (detail) => new FormatError(detail)));
}

/** Keys and a policy that cannot be read have rows of their own. */
async function ownState(config: KmsConfig): Promise<OwnState> {
  const info = config.authApi.type === 'chain' ? null : await askPolicy(config, (one) => one.info()).catch(() => null);
  return {
    settings: sharedSettings(config),
    roots: (await hasStoredKeys(config)) ? await storedRoots(config).catch(() => []) : [],
    policyDigest: info?.policyDigest ?? '',
  };
}
