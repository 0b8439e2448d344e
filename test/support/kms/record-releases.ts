import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { K256Key } from '../../../src/lib/crypto/sign-message.js';
import { SegmentFiles } from '../../../src/kms/audit/segment-files.js';
import { AuditLog } from '../../../src/kms/audit/audit-log.js';
import { AuditKeys } from '../../../src/kms/log-checkpoint.js';
import { lockIfPossible } from '../../../src/kms/store/open-key-store.js';
import { SILENT } from '../../../src/lib/log/log.js';
import { releaseOf } from './audit-log.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { randomBytes } from 'node:crypto';

/** Adds releases to the log of a stopped KMS with files of 1 MiB, or as many as it takes. @returns the root */
export async function recordReleases(keys: string, releases: number): Promise<string> {
  const k256 = new K256Key(readFileSync(join(keys, 'root-k256.key')));
  const [root, directory] = [hex(k256.publicKey), join(keys, 'audit')];
  const store = new SegmentFiles({ directory, segmentBytes: 2 ** 20, lockFile: lockIfPossible });
  const log = new AuditLog({ store, keys: new AuditKeys(k256), root, random: randomBytes, log: SILENT });
  await log.start();
  const release = () => log.append(releaseOf(hex(randomBytes(20)), 'peer'));
  for (let done = 0; done < releases; done += 4) await Promise.allSettled(Array.from({ length: 4 }, release));
  await log.close();
  return root;
}
