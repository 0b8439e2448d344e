// Makes the audit log of a stopped KMS long, much faster than calls could.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { AuditLog } from '../src/kms/audit/audit-log.ts';
import { AuditKeys } from '../src/kms/audit/log-checkpoint.ts';
import { SegmentFiles } from '../src/kms/audit/segment-files.ts';
import { lockIfPossible } from '../src/kms/store/open-key-store.ts';
import { K256Key } from '../src/lib/crypto/sign-message.ts';
import { hex } from '../src/lib/encoding/hex.ts';
import { SILENT } from '../src/lib/log/log.ts';

/** The default of `core.audit.segment_mib`. */
const SEGMENT_BYTES = 4 * 2 ** 20;
/** Records that are handed to the log together. */
const AT_ONCE = 1_000;

/** The record of a token, with the members and the size of a real one. */
export function tokenRelease(bytes: (length: number) => Uint8Array = randomBytes): { readonly appId: string } {
  const digest = (): string => hex(bytes(32));
  const appId = hex(bytes(20));
  const subject = `spiffe://example.com/app/${appId}`;
  const release = {
    release: 'IssueJwtSvid',
    peer: '192.0.2.1:40000',
    appId,
    instanceId: hex(bytes(20)),
    deviceId: digest(),
    composeHash: digest(),
    osImageHash: '1'.repeat(64),
    imageChecked: true,
    unchecked: [],
    mrAggregated: digest(),
    mrSystem: digest(),
    teeVariant: 'dstack-tdx',
    tcbStatus: 'UpToDate',
    advisoryIds: [],
    evidence: digest(),
    policy: digest(),
    token: { id: hex(bytes(16)), subject, audiences: ['vault'], issuedAt: 1_800_000_000, expiresAt: 1_800_000_300 },
  };
  return release;
}

/** Adds `count` records, which repeat `releases`, to the log in the key directory `keys`. */
export async function addRecords(keys: string, releases: readonly object[], count: number): Promise<void> {
  const k256 = new K256Key(readFileSync(join(keys, 'root-k256.key')));
  const audit = new AuditLog({
    store: new SegmentFiles({ directory: join(keys, 'audit'), segmentBytes: SEGMENT_BYTES, lockFile: lockIfPossible }),
    keys: new AuditKeys(k256),
    root: hex(k256.publicKey),
    random: randomBytes,
    log: SILENT,
  });
  await audit.start();
  for (let done = 0; done < count; done += AT_ONCE) {
    const append = (_: unknown, at: number): Promise<void> =>
      audit.appendSigned(releases[(done + at) % releases.length] ?? {});
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, count - done) }, append));
  }
  await audit.close();
}
