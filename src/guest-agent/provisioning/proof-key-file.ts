// Once `system-ready` is measured, the KMS gives a restarted agent its keys only for a proof (spec/key-release.md section 5.4).
import { existsSync } from 'node:fs';
import type { AppKeys } from '../../client/app-keys.ts';
import { parseJsonDocument } from '../../client/json-document.ts';
import { type ProofKey, proofKeyOf } from '../../lib/crypto/key-proof.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { Log } from '../../lib/log/log.ts';
import { bootFlowWroteKeys, hasEvent, type KeySourceInputs } from './key-source.ts';
import { readKeysFile, readOwnFile, writeOwnFile } from './keys-file.ts';

/** It lasts as long as the measured events: until the machine boots again. */
export const PROOF_KEY_FILE = '/run/dstack-proof-key.json';

const MAX_EPOCH = 0xffff_ffff;

export interface ProofKeyInputs extends KeySourceInputs {
  /** null on a machine whose evidence a restart of the agent leaves unordered. */
  readonly proofKeyFile: string | null;
  readonly log: Log;
}

/** @throws ConfigError CONFIG_UNREADABLE */
export async function storeProofKey(path: string, keys: AppKeys): Promise<void> {
  const { key, rootEpoch, appEpoch } = ofKeys(keys);
  await writeOwnFile(path, JSON.stringify({ key: hex(key), root_epoch: rootEpoch, app_epoch: appEpoch }));
}

/**
 * The proof key that an earlier start of this boot has stored, or else that of the boot flow's keys; null without both.
 * @throws ConfigError
 */
export function proofKeyOfThisBoot({ proofKeyFile, config, runtimeEventLog, log }: ProofKeyInputs): ProofKey | null {
  if (proofKeyFile !== null && existsSync(proofKeyFile)) {
    const stored = parseJsonDocument(readOwnFile(proofKeyFile, log, false), proofKeyFile);
    return {
      key: stored.hex('key', 32),
      rootEpoch: stored.integer('root_epoch', MAX_EPOCH),
      appEpoch: stored.integer('app_epoch', MAX_EPOCH),
    };
  }
  const { keysFile } = config.core;
  if (bootFlowWroteKeys(runtimeEventLog) && existsSync(keysFile)) return ofKeys(readKeysFile(keysFile, log, false));
  if (proofKeyFile !== null && hasEvent(runtimeEventLog, 'system-ready'))
    log.warn(
      {},
      `this boot has ended already, and ${proofKeyFile} is missing: if the KMS demands a proof, boot the machine again`,
    );
  return null;
}

function ofKeys({ k256Key, rootEpoch = 0, appEpoch = 0 }: AppKeys): ProofKey {
  return proofKeyOf(k256Key, { rootEpoch, appEpoch });
}
