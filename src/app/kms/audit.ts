import type { RootKeys } from '../../kms/keys/root-keys.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { RestoreRecord } from '../../kms/backup/restore.ts';
import { AuditKeys } from '../../kms/audit/log-checkpoint.ts';
import type { AuditPositions } from '../../kms/status/meta.ts';
import type { ReleaseLog } from '../../kms/release/release-log.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { AuditLog } from '../../kms/audit/audit-log.ts';
import { checkpointFile, NO_CHECKPOINT_FILE } from '../../kms/audit/checkpoint-file.ts';
import { auditDirectory } from '../../kms/audit/directory.ts';
import { type Growth, measureGrowth } from '../../kms/audit/growth.ts';
import { auditMetrics } from '../../kms/audit/metrics.ts';
import { namedLogs, setAsideForeignLog } from '../../kms/audit/epoch-log-files.ts';
import { logDirectory } from '../../kms/audit/epoch-logs.ts';
import { storedAlarms } from '../../kms/audit/peer-alarms.ts';
import { PeerLogs } from '../../kms/audit/peer-logs.ts';
import { processLogStore } from '../../kms/audit/process-log-store.ts';
import { readCheckpoint } from '../../kms/audit/read-checkpoint.ts';
import { type Retention, startRetention } from '../../kms/audit/retention.ts';
import { SegmentFiles } from '../../kms/audit/segment-files.ts';
import type { Peer } from '../../kms/replicas/peer.ts';
import { keepSummarized } from '../../kms/audit/summary.ts';
import { withCertificateLog } from '../../kms/release/certificate-log.ts';
import type { LockFile } from '../../kms/store/directory-lock.ts';
import { lockIfPossible } from '../../kms/store/open-key-store.ts';
import type { KmsServices } from './services.ts';

/** The audit log of a KMS that serves, and what it knows of others. */
export interface KmsAudit {
  readonly releases: ReleaseLog;
  readonly positions: () => AuditPositions;
  readonly log: AuditLog;
  readonly alarms: PeerLogs;
  readonly retention: Retention | null;
  readonly growth: Growth | null;
  metrics(): readonly Metric[];
  close(): Promise<void>;
}

/** Opens the audit log. A log that cannot be written keeps keys from leaving, not the KMS from starting. */
export async function startAudit(
  services: KmsServices,
  { k256 }: Pick<RootKeys, 'k256'>,
  rootEpoch: number,
  watched: readonly Peer[],
): Promise<KmsAudit> {
  const { config, log, records, random } = services;
  const root = hex(k256.publicKey);
  const base = auditDirectory(config);
  const directory = base === null ? null : logDirectory(base, rootEpoch);
  const aside = directory === null || rootEpoch === 0 ? null : await setAsideForeignLog(directory, root);
  if (aside !== null)
    log.error({ aside }, `the audit log of root epoch ${rootEpoch} was of another root, and is now in ${aside}`);
  const putBack = (file: string): void =>
    log.error({ directory, file }, 'the open file of the audit log was removed or replaced, and has been put back');
  const unlocked = (): void =>
    log.warn({ directory }, 'without the native addon the audit log is not locked: a second KMS on it would damage it');
  const lockFile: LockFile = (request) => lockIfPossible(request, unlocked);
  const store =
    directory === null
      ? processLogStore(records)
      : new SegmentFiles({ directory, segmentBytes: config.audit.segmentBytes, lockFile, putBack });
  const otherLogs = base === null ? [] : (await namedLogs(base)).filter(({ epoch }) => epoch !== rootEpoch);
  const audit = new AuditLog({
    store,
    keys: new AuditKeys(k256),
    root,
    backup: config.backup,
    otherLogs,
    random,
    log,
  });
  const peers = new PeerLogs({
    peers: watched.map(({ link }) => link.url),
    root,
    async ask(url) {
      const meta = await watched.find(({ link }) => link.url === url)?.describe();
      const fields = meta?.optionalObject('audit_checkpoint');
      return fields ? readCheckpoint(fields) : null;
    },
    memory: directory === null ? NO_CHECKPOINT_FILE : checkpointFile(directory),
    earlier: storedAlarms(base === null ? [] : otherLogs.map(({ epoch }) => checkpointFile(logDirectory(base, epoch)))),
    ownLog: () => audit.checkpoint?.log,
    logsAreTemporary: directory === null,
    log,
  });
  await audit.start();
  const days = config.audit.retentionDays ?? null;
  const retention = directory === null ? null : startRetention({ directory, days, audit, log });
  const growth = base === null ? null : await measureGrowth(base, audit, days);
  const stopSummary = base === null ? null : keepSummarized(base, audit);
  await peers.load();
  if (directory !== null && audit.problem === null)
    log.info({ directory, records: audit.count }, `audit log: ${directory}, ${audit.count} records so far`);
  return {
    releases: withCertificateLog(audit, log),
    positions: () => ({ own: audit.checkpoint, peers: peers.checkpoints }),
    log: audit,
    alarms: peers,
    retention,
    growth,
    metrics: () => [...auditMetrics(audit, growth?.forecast() ?? null), ...peers.metrics()],
    async close() {
      peers.close();
      await Promise.all([retention?.stop(), growth?.stop(), stopSummary?.()]);
      await audit.close();
    },
  };
}

/** Written at once, since the KMS may restart before it serves. Never rejects: the keys are stored by now. */
export async function recordRestore(
  services: KmsServices,
  root: Pick<RootKeys, 'k256'>,
  restore: RestoreRecord,
): Promise<void> {
  let audit: KmsAudit | undefined;
  try {
    audit = await startAudit(services, root, restore.rootEpoch, []);
    await audit.log.appendSigned({ event: 'restore', ...restore });
  } catch (error) {
    services.log.error({ error: messageChain(error) }, 'the restore is not in the audit log');
  }
  await audit?.close().catch(() => undefined);
}
