import { epochsOf, type WithEpochs } from './app-keys.ts';

/** A generation of keys (spec/key-release.md section 2). An epoch that is left out is the current one. */
export interface EpochOptions {
  readonly rootEpoch?: number | undefined;
  readonly appEpoch?: number | undefined;
}

/** A key, and the epochs that give it again after a rotation. */
export interface KeyWithEpochs {
  /** 32 bytes. */
  readonly key: Uint8Array;
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/**
 * The epochs of a response. Upstream's older KMS ignores those of the request (notes/epochs.md section 15).
 * @throws KmsClientError KMS_ANSWER_INVALID unless they are the wanted ones
 */
export function checkEpochs(response: WithEpochs, wanted: EpochOptions): Omit<KeyWithEpochs, 'key'> {
  const { rootEpoch = 0, appEpoch = 0 } = epochsOf(response);
  if (rootEpoch !== (wanted.rootEpoch ?? rootEpoch)) throw response.refusal('root_epoch', 'is not the one asked for');
  if (appEpoch !== (wanted.appEpoch ?? appEpoch)) throw response.refusal('app_epoch', 'is not the one asked for');
  return { rootEpoch, appEpoch };
}
