import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { deriveProofKey } from '../../kms/keys/derive-app-keys.ts';
import type { ProofKey } from '../../lib/crypto/key-proof.ts';
import { p256KeyFromPem } from '../../lib/crypto/p256-pem.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { KEYS } from '../shared/development/folder.ts';
import type { DevelopmentRoot } from '../shared/development/roots.ts';

/**
 * Derives the proof keys of applications from the files of a development root, which a single KMS has in its key
 * directory, and a practice fleet on its disks. Asking the KMS would put releases into its audit log that no user caused.
 */
export function proofKeysUnder(root: DevelopmentRoot, directory: string): (appId: string) => ProofKey {
  for (const file of globSync(`{${KEYS},disks}/**/root-ca.key`, { cwd: directory })) {
    const folder = dirname(join(directory, file));
    const rootCaKey = p256KeyFromPem(readFileSync(join(folder, 'root-ca.key'), 'utf8'));
    if (hex(rootCaKey.spki) !== root.pin) continue;
    const k256 = readFileSync(join(folder, 'root-k256.key'));
    return (appId) => deriveProofKey(k256, Buffer.from(appId, 'hex'), { rootEpoch: root.epoch, appEpoch: 0 });
  }
  throw new Error(`no KMS in ${directory} has the keys of root epoch ${root.epoch}`);
}
