import { hkdfSync } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ProofEpochs, ProofKey } from '../../../src/lib/crypto/key-proof.ts';
import { uint32 } from '../../../src/lib/encoding/bytes.ts';
import type { TestApp, Workspace } from '../development-kms.ts';

const derive = (key: Uint8Array, info: Uint8Array): Buffer => Buffer.from(hkdfSync('sha256', key, 'RATLS', info, 32));

/** An application's proof key, by the formulas of the specification, from the key directory of a KMS. */
export function proofKeyIn(
  { keys }: Pick<Workspace, 'keys'>,
  { appId }: Pick<TestApp, 'appId'>,
  { rootEpoch, appEpoch }: ProofEpochs = { rootEpoch: 0, appEpoch: 0 },
): ProofKey {
  const earlier = join(keys, 'epochs', String(rootEpoch));
  const root = readFileSync(join(existsSync(earlier) ? earlier : keys, 'root-k256.key'));
  const suffix = appEpoch === 0 ? [] : [Buffer.from('app-epoch-v1:'), uint32(appEpoch)];
  const k256Key = derive(root, Buffer.concat([appId, Buffer.from('app-key'), ...suffix]));
  return { key: derive(k256Key, Buffer.from('dstack/kms-proof-v1')), rootEpoch, appEpoch };
}
