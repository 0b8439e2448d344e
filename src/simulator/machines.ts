import type { SnpReportVersion } from '../attestation/sev-snp/report.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { gcpUkiDigest } from '../attestation/launch/gcp-kernel.ts';
import { hex } from '../lib/encoding/hex.ts';
import type { DevelopmentApp } from './boot-events.ts';
import { createDevelopmentGcpTdx } from './gcp/gcp-tdx-platform.ts';
import { createDevelopmentNitro, developmentPcrs } from './nitro/nitro-platform.ts';
import { createDevelopmentNitroTpm } from './nitro/nitro-tpm-platform.ts';
import { createDevelopmentSnp } from './snp/snp-platform.ts';
import { createDevelopmentTdx, type DevelopmentTdxOptions } from './tdx/tdx-platform.ts';

/** Kinds of machine the development platform imitates. */
export type MachineName = 'tdx' | 'gcp-tdx' | 'nitro-enclave' | 'nitro-tpm' | 'sev-snp';

/** An application on a machine at the start of provisioning. */
export interface MachineInputs
  extends
    Pick<DevelopmentApp, 'appId' | 'composeHash' | 'instanceId' | 'gpuEvent' | 'appEpoch'>,
    Pick<DevelopmentTdxOptions, 'seed' | 'clock' | 'tdxQuoteFormat'> {
  /** OS image hash from the VM configuration, 32 bytes; on a Nitro Enclave, the value its PCRs are derived from. */
  readonly imageHash: Uint8Array;
  /** VM configuration, JSON; "" for one that only names the image. */
  readonly vmConfig: string;
  /** Source of the keys, as the host names it at launch; platforms with run-time events measure it later. */
  readonly keyProvider: NonNullable<DevelopmentApp['keyProvider']>;
  /** Version of the run-time events. */
  readonly eventVersion: 1 | 2;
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
  const evidence = evidenceOf(name, inputs);
  return { evidence, roots: 'roots' in evidence ? evidence.roots : [evidence.root] };
}

function evidenceOf(
  name: MachineName,
  inputs: MachineInputs,
): EvidenceSource & (Pick<Machine, 'roots'> | { readonly root: Uint8Array }) {
  const { imageHash, appId, composeHash, instanceId, gpuEvent, keyProvider, appEpoch, snpReportVersion } = inputs;
  // Later events are emitted as provisioning proceeds, so the first ones have no key provider.
  const app = { appId, composeHash, instanceId, gpuEvent, keyProvider: null, storageFs: '' };
  const vmConfig = inputs.vmConfig === '' ? null : inputs.vmConfig;
  const booting = { ...inputs, app, vmConfig };
  switch (name) {
    case 'tdx':
      return createDevelopmentTdx(booting);
    case 'gcp-tdx':
      return createDevelopmentGcpTdx({ ...booting, ukiDigest: gcpUkiDigest(inputs.vmConfig, hex(imageHash)) });
    case 'nitro-enclave':
      return createDevelopmentNitro({ ...inputs, pcrs: developmentPcrs(imageHash) });
    case 'nitro-tpm':
      return createDevelopmentNitroTpm(booting);
    case 'sev-snp':
      return createDevelopmentSnp({
        ...booting,
        reportVersion: snpReportVersion,
        app: { ...app, keyProvider, appEpoch },
      });
  }
}
