import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { isDirectory } from '../lib/files/read-file.ts';
import type { NativeBinding } from '../native/binding.ts';
import { type TdReport, tdReportOf } from '../attestation/tdx/quote.ts';
import { deviceFailed, readOrFail } from './device-failure.ts';
import { readDeviceFile } from './device-file.ts';
import { decodeQuoteResponse, encodeQuoteRequest, parseQgsPort } from './qgs-message.ts';
import { createTsmEntryResolver, type TsmPaths } from './tsm-entry.ts';

const HOST_CID = 2;
const MAX_CONFIG_BYTES = 65_536;

export interface TdxQuoteOptions {
  readonly native: Pick<NativeBinding, 'tsmQuote' | 'tdxReport' | 'qgsExchange'>;
  readonly paths: { readonly tsm: TsmPaths; readonly tdxGuest: string; readonly qgsConfig: string };
  /** Milliseconds; see TdxTimes. */
  readonly times: {
    readonly busyWaitMs: number;
    readonly pollIntervalMs: number;
    readonly generationWaitMs: number;
    readonly quoteDeadlineMs: number;
    readonly vsockAttemptMs: number;
    readonly vsockRetryMs: number;
  };
}

export interface TdxQuote {
  readonly bytes: Uint8Array;
  readonly report: TdReport;
}

/**
 * Makes quotes over 64 bytes of report data (notes/attestation.md sections 1.1 and 1.3). It asks the host's quote
 * generation service over vsock first, because the kernel looks for a finished configfs-tsm quote only once a second.
 * Stock images configure that service whether or not the host runs it, so any failure leads to configfs-tsm.
 * Rejects with EvidenceSourceError, also when the quote is about other report data.
 */
export function createTdxQuoter({ native, paths, times }: TdxQuoteOptions): (reportData: Buffer) => Promise<TdxQuote> {
  const resolveEntry = createTsmEntryResolver(paths.tsm);
  const { busyWaitMs, pollIntervalMs, generationWaitMs, quoteDeadlineMs } = times;
  /** A silent host would otherwise delay every quote. */
  let skipVsockUntil = 0;

  async function overVsock(port: number, reportData: Buffer, deadlineMs: number): Promise<TdxQuote> {
    const report = await native.tdxReport({ devicePath: paths.tdxGuest, reportData, deadlineMs });
    const answer = await native.qgsExchange({ cid: HOST_CID, port, message: encodeQuoteRequest(report), deadlineMs });
    return checked(decodeQuoteResponse(answer), reportData);
  }

  async function overConfigfs(entryPath: string, reportData: Buffer): Promise<TdxQuote> {
    const pauses = { busyWaitMs, pollIntervalMs, generationWaitMs };
    return checked(
      await native.tsmQuote({ entryPath, reportData, ...pauses, deadlineMs: quoteDeadlineMs }),
      reportData,
    );
  }

  return async (reportData) => {
    const port = paths.tsm.override === null ? await configuredPort(paths.qgsConfig) : 0;
    if (port !== 0 && !(await isDirectory(paths.tsm.base))) return overVsock(port, reportData, quoteDeadlineMs);
    if (port !== 0 && performance.now() >= skipVsockUntil)
      try {
        return await overVsock(port, reportData, Math.min(times.vsockAttemptMs, quoteDeadlineMs));
      } catch {
        skipVsockUntil = performance.now() + times.vsockRetryMs;
      }
    try {
      const entryPath = await resolveEntry();
      if (entryPath !== null) return await overConfigfs(entryPath, reportData);
    } catch (error) {
      // The host may serve vsock alone, and only have been slow or restarting.
      skipVsockUntil = 0;
      throw error;
    }
    throw new EvidenceSourceError(
      'DEVICE_ABSENT',
      `no configfs-tsm at ${paths.tsm.base}, and no port in ${paths.qgsConfig}`,
    );
  };
}

async function configuredPort(path: string): Promise<number> {
  const config = await readDeviceFile(path, MAX_CONFIG_BYTES);
  return config === null ? 0 : parseQgsPort(Buffer.from(config).toString('utf8'));
}

function checked(bytes: Uint8Array, reportData: Buffer): TdxQuote {
  const report = readOrFail('the quote is not one of a TDX guest', () => tdReportOf(bytes));
  if (!reportData.equals(report.reportData))
    throw deviceFailed('the quote is about other report data than was asked for');
  return { bytes, report };
}
