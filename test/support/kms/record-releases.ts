import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { SegmentFiles } from '../../../src/kms/audit/segment-files.ts';
import { AuditLog } from '../../../src/kms/audit/audit-log.ts';
import { AuditKeys } from '../../../src/kms/audit/log-checkpoint.ts';
import { lockIfPossible } from '../../../src/kms/store/open-key-store.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { releaseOf } from './audit-log.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { randomBytes } from 'node:crypto';

/** Adds releases to the log of a stopped KMS with files of 1 MiB, or as many as it takes. @returns the root */
export async function recordReleases(keys: string, releases: number, appId?: string): Promise<string> {
  const first = existsSync(join(keys, 'epochs/0')) ? join(keys, 'epochs/0') : keys;
  const k256 = new K256Key(readFileSync(join(first, 'root-k256.key')));
  const [root, directory] = [hex(k256.publicKey), join(keys, 'audit')];
  const store = new SegmentFiles({ directory, segmentBytes: 2 ** 20, lockFile: lockIfPossible });
  const log = new AuditLog({ store, keys: new AuditKeys(k256), root, random: randomBytes, log: SILENT });
  await log.start();
  const release = () => log.append(releaseOf(appId ?? hex(randomBytes(20)), 'peer'));
  for (let done = 0; done < releases; done += 4) await Promise.allSettled(Array.from({ length: 4 }, release));
  await log.close();
  return root;
}

/** The KMS of this key directory will start as if it had written so many bytes in each of six hours. */
export function keepGrowth(keys: string, bytes: number): void {
  mkdirSync(join(keys, 'audit'), { recursive: true, mode: 0o700 });
  const [written, deleted] = [bytes, 0].map((each) => Array.from({ length: 6 }, () => each));
  writeFileSync(join(keys, 'audit', 'growth.json'), JSON.stringify({ hours: 6, written, deleted }));
}
