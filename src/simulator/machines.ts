import type { SnpReportVersion } from '../attestation/sev-snp/report.js';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.js';
import { gcpUkiDigest } from '../attestation/launch/gcp-kernel.js';
import { hex } from '../lib/encoding/hex.js';
import type { DevelopmentApp } from './boot-events.js';
import { createDevelopmentGcpTdx } from './gcp/gcp-tdx-platform.js';
import { createDevelopmentNitro, developmentPcrs } from './nitro/nitro-platform.js';
import { createDevelopmentNitroTpm } from './nitro/nitro-tpm-platform.js';
import { createDevelopmentSnp } from './snp/snp-platform.js';
import { createDevelopmentTdx } from './tdx/tdx-platform.js';
import type { TdxQuoteFormat } from './tdx/tdx-quote.js';

/** Kinds of machine the development platform imitates. */
export type MachineName = 'tdx' | 'gcp-tdx' | 'nitro-enclave' | 'nitro-tpm' | 'sev-snp';

/** An application on a machine at the start of provisioning. */
export interface MachineInputs extends Pick<DevelopmentApp, 'appId' | 'composeHash' | 'instanceId' | 'gpuEvent'> {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
  /** OS image hash from the VM configuration, 32 bytes; on a Nitro Enclave, the value its PCRs are derived from. */
  readonly imageHash: Uint8Array;
  /** VM configuration, JSON; "" for one that only names the image. */
  readonly vmConfig: string;
  /** Source of the keys, as the host names it at launch; platforms with run-time events measure it later. */
  readonly keyProvider: NonNullable<DevelopmentApp['keyProvider']>;
  /** Version of the run-time events. */
  readonly eventVersion: 1 | 2;
  readonly tdxQuoteFormat?: TdxQuoteFormat;
  readonly snpReportVersion?: SnpReportVersion;
}

export interface Machine {
  readonly evidence: EvidenceSource;
  /** Development roots its evidence leads to, DER. */
  readonly roots: readonly Uint8Array[];
}

/**
 * @throws TypeError for a seed, hash or identity of the wrong length; AppraisalError and VerificationError for a VM
 *   configuration whose document describes another image than it names
 */
export function createMachine(name: MachineName, inputs: MachineInputs): Machine {
  switch (name) {
    case 'tdx': {
      const evidence = createDevelopmentTdx({ ...inputs, ...bootOf(inputs) });
      return { evidence, roots: [evidence.root] };
    }
    case 'gcp-tdx': {
      const evidence = createDevelopmentGcpTdx({
        ...inputs,
        ...bootOf(inputs),
        ukiDigest: gcpUkiDigest(inputs.vmConfig, hex(inputs.imageHash)),
      });
      return { evidence, roots: evidence.roots };
    }
    case 'nitro-enclave': {
      const evidence = createDevelopmentNitro({ ...inputs, pcrs: developmentPcrs(inputs.imageHash) });
      return { evidence, roots: [evidence.root] };
    }
    case 'nitro-tpm': {
      const evidence = createDevelopmentNitroTpm({ ...inputs, ...bootOf(inputs) });
      return { evidence, roots: [evidence.root] };
    }
    case 'sev-snp': {
      const { seed, imageHash, keyProvider, snpReportVersion: reportVersion } = inputs;
      const { app, vmConfig } = bootOf(inputs);
      const evidence = createDevelopmentSnp({ seed, imageHash, vmConfig, reportVersion, app: { ...app, keyProvider } });
      return { evidence, roots: [evidence.root] };
    }
  }
}

/** Later events are emitted as provisioning proceeds, so the first ones have no key provider. */
function bootOf({ appId, composeHash, instanceId, gpuEvent, vmConfig }: MachineInputs): {
  readonly app: DevelopmentApp;
  readonly vmConfig: string | null;
} {
  return {
    app: { appId, composeHash, instanceId, gpuEvent, keyProvider: null, storageFs: '' },
    vmConfig: vmConfig === '' ? null : vmConfig,
  };
}
