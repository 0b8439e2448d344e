import { equalBytes } from '../../lib/encoding/bytes.ts';
import { type CpuId, productOf, tcbOf } from './product.ts';
import type { SnpReport } from './report.ts';
import type { SnpTcbRequirement, SnpTcbRequirements } from './tcb-requirements.ts';

/** The TCB status of a machine's firmware. AMD publishes no status: only a minimum gives one. */
export interface SnpFirmware {
  /** "" when it was not checked. */
  readonly tcbStatus: 'UpToDate' | 'OutOfDate' | '';
  /** Why it is out of date, or why the requirements cannot be applied to it; null otherwise. */
  readonly tcbProblem: string | null;
}

/** Compares the reported, committed and launch TCB with the minimum for the CPU (notes/attestation.md section 5.3). */
export function judgeFirmware(report: SnpReport, requirements: SnpTcbRequirements): SnpFirmware {
  if (requirements === null) return withoutMinimum(report);
  if (report.cpuId === null)
    return {
      tcbStatus: '',
      tcbProblem: 'a report of version 2 does not name its CPU, so no minimum TCB can be applied',
    };
  const cpuid = cpuidText(report.cpuId);
  const minimum = requirements.find((entry) => entry.cpuid === cpuid);
  if (minimum === undefined) return { tcbStatus: '', tcbProblem: `no minimum TCB is listed for CPUID ${cpuid}` };
  for (const name of ['reported', 'committed', 'launch'] as const) {
    const levels = levelsOf(report.cpuId, report[`${name}Tcb`]);
    const missed = (['fmc', 'bootloader', 'tee', 'snp', 'microcode'] as const)
      .filter((part) => (levels[part] ?? 0) < (minimum[part] ?? 0))
      .map((part) => `${part} ${levels[part]} < ${minimum[part]}`);
    if (missed.length > 0)
      return {
        tcbStatus: 'OutOfDate',
        tcbProblem: `the ${name} TCB is below the minimum for CPUID ${cpuid}: ${missed.join(', ')}`,
      };
  }
  return { tcbStatus: 'UpToDate', tcbProblem: null };
}

/** Equal versions say nothing about their age. Different ones show that newer firmware exists. */
function withoutMinimum({ reportedTcb, currentTcb, committedTcb, launchTcb }: SnpReport): SnpFirmware {
  return [currentTcb, committedTcb, launchTcb].every((tcb) => equalBytes(tcb, reportedTcb))
    ? { tcbStatus: '', tcbProblem: null }
    : { tcbStatus: 'OutOfDate', tcbProblem: 'the TCB versions in the report differ, and no minimum TCB is set' };
}

/** A TCB version under the names that requirements use. */
export function levelsOf(cpuId: CpuId, version: Uint8Array): Omit<SnpTcbRequirement, 'cpuid'> {
  const { fmc, bootLoader: bootloader, ...others } = tcbOf(productOf(cpuId), version);
  return { bootloader, ...others, ...(fmc === null ? {} : { fmc }) };
}

/** CPUID Fn0000_0001 EAX. Every CPU with SEV-SNP has the base family 0xF. */
export function cpuidText({ family, model, stepping }: CpuId): string {
  const eax = ((family - 0xf) << 20) | ((model >> 4) << 16) | 0xf00 | ((model & 0xf) << 4) | (stepping & 0xf);
  return eax.toString(16).padStart(8, '0');
}
