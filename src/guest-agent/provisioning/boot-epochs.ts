// Finds the epochs of boot keys whose file names none (notes/guest-agent.md section 3.1). The KMS's signature over the
// application's key tells both: its signer is the root, and its message has the app epoch. So no key is fetched.
import { setTimeout as sleep } from 'node:timers/promises';
import { type AppKeys, epochsOf } from '../../client/app-keys.ts';
import { signerOfKeys, signerOfSealingKey } from '../../client/kms-anchors.ts';
import type { KmsClient } from '../../client/kms-client.ts';
import { saysNoSuchMethod } from '../../client/upstream-sentences.ts';
import { backoff } from '../../lib/async/backoff.ts';
import { Recent } from '../../lib/async/recent.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { EpochKeys, EpochPair } from '../epoch-keys.ts';
import { createOwnAppId } from '../own-app-id.ts';
import { type KeyInputs, replicasOf } from './agent-keys.ts';

const UNKNOWN = 'the boot flow did not record the epochs of the keys, and no KMS has told them yet';
/** Milliseconds after the start in which a call that can do without the epochs waits for them. */
const PATIENCE_MS = 2_000;
const RETRY_MS = { first: 5_000, most: 600_000 };
/** App epochs that are tried from 0 upwards, and on each side of the current one. */
const REACH = 64;
const MAX_ROOTS = 4096;

/** Begins the search at once, since the boot flow has just reached a KMS. The start does not wait for it. */
export function withEpochSearch(keys: AppKeys, inputs: KeyInputs, signal: AbortSignal): AppKeys & EpochKeys {
  // Recorded keys have no KMS.
  if (!keys.epochsUnknown || inputs.config.core.platform === 'fixture') return keys;
  const replicas = replicasOf(keys, inputs, 'a KMS did not tell the epochs of the boot keys');
  const ownAppId = createOwnAppId(inputs.evidence);
  let found: EpochPair | null = null;
  const search = new Recent(async () => {
    try {
      const appId = (await ownAppId()) ?? new Uint8Array();
      found = await replicas.ask((kms) => findEpochs(keys, appId, kms, signal), signal);
      inputs.log.info({ ...found }, 'the epochs of the boot keys are known');
      return found;
    } catch (error) {
      throw new ServiceError('NOT_READY', `${UNKNOWN}: ${messageChain(error)}`, { cause: error });
    }
  });
  const attempt = (): Promise<EpochPair | null> => search.get().catch(() => null);
  const pause = (ms: number): Promise<void> => sleep(ms, undefined, { ref: false, signal }).catch(() => undefined);
  const begun = Promise.race([attempt(), pause(PATIENCE_MS)]);
  void (async () => {
    for (let round = 1; !signal.aborted && (await attempt()) === null; round++)
      await pause(backoff(round, RETRY_MS, Math.random));
  })();
  return { ...keys, epochSearch: { find: () => search.get(), soFar: () => begun.then(() => found) } };
}

/** @throws KmsClientError */
export async function findEpochs(
  keys: Pick<AppKeys, 'k256Key' | 'k256Signature'>,
  appId: Uint8Array,
  kms: Pick<KmsClient, 'getMeta' | 'getSealedEnvPubKey'>,
  signal: AbortSignal,
): Promise<EpochPair> {
  const sealing = await kms.getSealedEnvPubKey(appId, signal).catch(unlessOlderThanEpochs);
  const current = { rootEpoch: 0, appEpoch: 0, ...(sealing && epochsOf(sealing)) };
  const meta = await kms.getMeta(signal);
  const earlier = meta.has('earlier_k256_pubkeys') ? meta.strings('earlier_k256_pubkeys', MAX_ROOTS) : [];
  const roots = new Map(earlier.map((key, epoch) => [key, epoch]));
  // Upstream lists no earlier roots, and two replicas may have answered: the root that signed a number has it.
  if (sealing === null) roots.set(hex(meta.hex('k256_pubkey', 33)), earlier.length);
  else roots.set(hex(signerOfSealingKey(sealing, appId)), current.rootEpoch);
  const near = Array.from({ length: REACH }, (_, step) => [current.appEpoch - step, current.appEpoch + step, step]);
  for (const appEpoch of new Set(near.flat().filter((epoch) => epoch >= 0 && epoch <= 0xffff_ffff))) {
    const rootEpoch = roots.get(hex(signerOfKeys(keys, appId, appEpoch)));
    if (rootEpoch !== undefined) return { rootEpoch, appEpoch };
  }
  throw new KmsClientError('KMS_ANSWER_INVALID', 'no root and app epoch of the KMS fit the signature of the keys');
}

function unlessOlderThanEpochs(error: unknown): null {
  if (!(error instanceof KmsClientError)) throw error;
  if (error.kmsCode === 'NOT_FOUND' || saysNoSuchMethod(error, 'GetSealedEnvPubKey')) return null;
  throw error;
}
