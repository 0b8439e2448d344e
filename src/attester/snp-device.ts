import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import type { NativeBinding, SnpExtendedReport } from '../native/binding.ts';
import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { parseCertificateTable } from '../attestation/sev-snp/certificate-table.ts';
import { parseMrConfig } from '../attestation/sev-snp/mr-config.ts';
import { SNP_REPORT_LENGTH } from '../attestation/sev-snp/report.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { exists } from './device-file.ts';
import { attestationOf, createDeviceSource } from './device-source.ts';
import { RUNTIME_EVENT_PATHS, createRuntimeEventLog } from './runtime-events.ts';
import { readSnpTsmReport } from './snp-tsm.ts';

const REPORT_DATA_OFFSET = 0x50;

export const SNP_PATHS = {
  tsmBase: '/sys/kernel/config/tsm/report',
  sevGuest: '/dev/sev-guest',
  runtimeEvents: RUNTIME_EVENT_PATHS,
};
export type SnpPaths = Readonly<typeof SNP_PATHS>;

/** Milliseconds; as those of TdxTimes. */
export const SNP_TIMES = {
  reportDeadlineMs: 60_000,
  attestDeadlineMs: 120_000,
  lockDeadlineMs: 30_000,
  emitTurnDeadlineMs: 60_000,
};
export type SnpTimes = Readonly<typeof SNP_TIMES>;

export interface SnpDeviceOptions {
  readonly native: Pick<NativeBinding, 'snpExtendedReport' | 'lockFile'>;
  readonly paths: SnpPaths;
  readonly times: SnpTimes;
  /** configfs-tsm entry of this source alone, which exists during each request. */
  readonly entryName: string;
  /** The document whose hash is HOST_DATA, exactly as the host gave it. */
  readonly mrConfig: string;
  /** `vm_config` of the system configuration, unchanged; "" when there is none. */
  readonly config: string;
  readonly maxWaiting: number;
}

/**
 * Evidence of an AMD SEV-SNP guest (notes/attestation.md sections 1.9 and 1.10). Run-time events are logged but not
 * measured, so the evidence does not include them.
 * @throws EvidenceSourceError DEVICE_ABSENT without `mrConfig`, DEVICE_FAILED when it is malformed
 */
export function createSnpEvidenceSource(options: SnpDeviceOptions): EvidenceSource {
  const { native, paths, times, mrConfig, config, maxWaiting } = options;
  checkMrConfig(mrConfig);
  const log = createRuntimeEventLog({
    native,
    paths: paths.runtimeEvents,
    extend: async () => {},
    lockDeadlineMs: times.lockDeadlineMs,
    turnDeadlineMs: times.emitTurnDeadlineMs,
    maxWaiting,
  });

  async function attest(reportData: Buffer): Promise<Attestation> {
    const { report, certificates } = await makeReport(options, reportData);
    const certChain = certificates.length === 0 ? [] : [certificates];
    return attestationOf({ kind: 'sev-snp', report, certChain, mrConfig }, reportData, [], config);
  }

  return createDeviceSource(
    { variant: 'dstack-amd-sev-snp', attest, nsmDocument: null, emitEvent: log.emit },
    { deadlineMs: times.attestDeadlineMs, maxWaiting },
  );
}

function checkMrConfig(document: string): void {
  if (document === '')
    throw new EvidenceSourceError(
      'DEVICE_ABSENT',
      'the system configuration has no mr_config, without which SEV-SNP evidence says nothing of the application',
    );
  readOrFail('mr_config of the system configuration is malformed', () => parseMrConfig(document));
}

/** Asks configfs-tsm, or else the device. Both reach the same function of the kernel, and a host may throttle it. */
async function makeReport(
  { native, paths, times, entryName }: SnpDeviceOptions,
  reportData: Buffer,
): Promise<SnpExtendedReport> {
  const found = await readSnpTsmReport(paths.tsmBase, entryName, reportData);
  if (found !== null) return aboutReportData(found, reportData);
  if (!(await exists(paths.sevGuest)))
    throw new EvidenceSourceError('DEVICE_ABSENT', `neither ${paths.tsmBase} nor ${paths.sevGuest} exists`);
  const { report, certificates } = await native.snpExtendedReport({
    devicePath: paths.sevGuest,
    reportData,
    deadlineMs: times.reportDeadlineMs,
  });
  return aboutReportData({ report, certificates: trimTable(certificates) }, reportData);
}

function aboutReportData(found: SnpExtendedReport, reportData: Buffer): SnpExtendedReport {
  const { report } = found;
  if (report.length !== SNP_REPORT_LENGTH)
    throw deviceFailed(`an SEV-SNP report of ${report.length} bytes, not ${SNP_REPORT_LENGTH}`);
  if (reportData.equals(report.subarray(REPORT_DATA_OFFSET, REPORT_DATA_OFFSET + reportData.length))) return found;
  throw deviceFailed('the SEV-SNP report is about other report data than was asked for');
}

/** Removes the padding after the last entry; empty for a table without entries. */
function trimTable(table: Uint8Array): Uint8Array {
  return readOrFail('the certificates beside the SEV-SNP report are malformed', () => {
    const entries = [...parseCertificateTable(table).values()];
    const ends = entries.map((entry) => entry.byteOffset - table.byteOffset + entry.byteLength);
    return table.slice(0, Math.max(0, ...ends));
  });
}
