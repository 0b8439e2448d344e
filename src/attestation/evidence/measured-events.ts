import { unlessRefused } from '../../lib/errors/verification-error.ts';
import { gpuBootEvent } from '../gpu/boot-event.ts';
import type { GpuAtBoot } from '../gpu/boot-record.ts';
import type { RuntimeEvent } from './attestation.ts';
import type { VerifiedAttestation } from './verified.ts';

/** True where the hardware measures run-time events. On SEV-SNP and in enclaves they are the host's word. */
export function measuresEvents({ platform }: Pick<VerifiedAttestation, 'platform'>): boolean {
  return platform.kind === 'tdx' || platform.kind === 'gcp-tdx' || platform.kind === 'aws-nitro-tpm';
}

/** The run-time events that a hardware signature covers. */
export function measuredEvents(verified: VerifiedAttestation): readonly RuntimeEvent[] {
  return measuresEvents(verified) ? verified.attestation.stack.runtimeEvents : [];
}

/** GPUs that code in a machine had attested before the machine asked for keys. */
export interface GpusAtBoot {
  /** Switches not counted. */
  readonly count: number;
  /** `ppcie` is the protected-PCIe mode of machines with 8 GPUs. */
  readonly ccMode: 'on' | 'ppcie';
  /** False with developer tools, debug mode or unverified firmware: then others can read what they work on. */
  readonly isProtected: boolean;
  /** From the boot record; missing unless the machine showed the one that it measured. */
  readonly devices?: readonly GpuAtBoot[];
}

/** null also for an event that this release cannot read: it stops nobody but who needs GPUs. */
export function gpusAtBoot(events: readonly RuntimeEvent[]): GpusAtBoot | null {
  const event = unlessRefused(() => gpuBootEvent(events));
  if (event === null) return null;
  const { devices: count, ccMode, weaknesses } = event;
  return { count, ccMode, isProtected: weaknesses.length === 0 };
}
