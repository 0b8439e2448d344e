import { access, constants, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { KmsConfig } from '../../config/kms-config.js';
import type { RootKeys } from '../../kms/root-keys.js';
import { hex } from '../../encoding/hex.js';
import { AuditKeys } from '../../kms/log-checkpoint.js';
import type { AuditPositions } from '../../kms/meta.js';
import type { Release, ReleaseLog } from '../../kms/release-log.js';
import { gauge, type Metric } from '../../metrics/metric.js';
import { AuditLog } from '../../outbound/audit/audit-log.js';
import { checkpointFile, NO_CHECKPOINT_FILE } from '../../outbound/audit/checkpoint-file.js';
import { logDirectory } from '../../outbound/audit/epoch-logs.js';
import { PeerLogs, type PeerLogsOptions } from '../../outbound/audit/peer-logs.js';
import { processLogStore } from '../../outbound/audit/process-log-store.js';
import { readCheckpoint } from '../../outbound/audit/read-checkpoint.js';
import { SegmentFiles } from '../../outbound/audit/segment-files.js';
import { createKmsCall } from '../../outbound/kms/kms-call.js';
import { certificateLog } from '../../kms/certificate-log.js';
import { lockIfPossible } from './key-store.js';
import type { KmsServices } from './services.js';
import type { Log } from '../../log/log.js';

/** The audit log of a KMS that serves, and what it knows of others. */
export interface KmsAudit {
  readonly releases: ReleaseLog;
  readonly positions: () => AuditPositions;
  readonly log: AuditLog;
  metrics(): readonly Metric[];
}

/** Opens the audit log. A log that cannot be written keeps keys from leaving, not the KMS from starting. */
export async function startAudit(
  services: KmsServices,
  { k256 }: Pick<RootKeys, 'k256'>,
  rootEpoch: number,
): Promise<KmsAudit> {
  const { config, log, records, random } = services;
  const root = hex(k256.publicKey);
  const base = await directoryOf(config, log);
  const directory = base === null ? null : logDirectory(base, rootEpoch);
  const store =
    directory === null
      ? processLogStore(records)
      : new SegmentFiles({ directory, segmentBytes: config.audit.segmentBytes, lockFile: lockIfPossible });
  const audit = new AuditLog({ store, keys: new AuditKeys(k256), root, random, log });
  const peers = new PeerLogs({
    peers: config.audit.peers,
    root,
    ask: checkpointOf(services),
    memory: directory === null ? NO_CHECKPOINT_FILE : checkpointFile(directory),
    log,
  });
  services.closeToo(async () => {
    peers.close();
    await audit.close();
  });
  await audit.start();
  await peers.start();
  if (directory !== null && audit.problem === null)
    log.info({ directory, records: audit.count }, `audit log: ${directory}, ${audit.count} records so far`);
  return {
    releases: withCertificateLog(audit, log),
    positions: () => ({ own: audit.checkpoint, peers: peers.checkpoints }),
    log: audit,
    metrics: () => [...auditMetrics(audit), ...peers.metrics()],
  };
}

/**
 * The directory of the log; null to record in the log of the process. Configurations from before the audit log name
 * none, and their key directory may be read-only, which must not stop such a KMS.
 */
async function directoryOf({ certDir, keyringDir, audit: { directory } }: KmsConfig, log: Log): Promise<string | null> {
  if (directory === '') {
    log.warn({}, 'core.audit.directory = "": what is released is recorded in this log only');
    return null;
  }
  if (directory !== null) return directory;
  const usual = join(keyringDir ?? certDir, 'audit');
  try {
    await mkdir(usual, { recursive: true, mode: 0o700 });
    // It may be there from a time when the key directory could be written.
    await access(usual, constants.W_OK);
  } catch (error) {
    if (!isReadOnly(error)) return usual;
    log.warn(
      { directory: usual },
      `${usual} cannot be written, so what is released is recorded in this log only: name a directory for it in core.audit.directory`,
    );
    return null;
  }
  return usual;
}

function isReadOnly(error: unknown): boolean {
  return error instanceof Error && 'code' in error && ['EROFS', 'EACCES', 'EPERM'].includes(String(error.code));
}

function checkpointOf({ evidence, verifier, rules, random }: KmsServices): PeerLogsOptions['ask'] {
  const session = { trust: { rootPem: null, check: async () => null }, client: null, bind: false };
  return async (url, signal) => {
    const call = createKmsCall({ url, evidence, verifier, appraisal: rules.appraisal, random });
    const fields = (await call('GetMeta', {}, session, signal)).optionalObject('audit_checkpoint');
    return fields === null ? null : readCheckpoint(fields);
  };
}

/** Certificates are in the log of the process too: it is often the one that people search. */
function withCertificateLog(audit: AuditLog, log: Log): ReleaseLog {
  const logCertificate = certificateLog(log);
  return {
    append: async (release: Release) => {
      await audit.append(release);
      if (release.certificate !== undefined) logCertificate(release.certificate);
    },
  };
}

function auditMetrics(audit: AuditLog): readonly Metric[] {
  return [
    gauge('dstack_kms_audit_records', 'Records in the audit log of this KMS.', audit.count),
    gauge(
      'dstack_kms_audit_writable',
      '1 when the audit log can be written; 0 when nothing is released because it cannot.',
      audit.problem === null ? 1 : 0,
    ),
    gauge(
      'dstack_kms_audit_next_allocated',
      '1 when the next file of the audit log has its disk space; 0 when releases stop once the current one is full.',
      audit.nextProblem === null ? 1 : 0,
    ),
  ];
}
