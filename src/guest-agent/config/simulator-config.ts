import { z } from 'zod';
import { SNP_REPORT_VERSIONS, type SnpReportVersion } from '../../attestation/sev-snp/report.js';
import { ignored } from '../../lib/config/unsupported.js';
import { hexTextOrBlank, pathValue } from '../../lib/config/values.js';

const TDX_QUOTE_FORMATS = ['v4', 'v5-type2', 'v5-type3', 'v5-type4'] as const;

/** Evidence that is recorded or made without a device. */
export interface SimulatorConfig {
  /** Versioned attestation served by the fixture platform; null without one. */
  readonly attestationFile: string | null;
  readonly patchReportData: boolean;
  /** 32 bytes of hex for the development platform, or null. */
  readonly mockAttestationSeed: string | null;
  /** The machine that the development platform imitates. */
  readonly machine: 'tdx' | 'gcp-tdx' | 'nitro-enclave' | 'nitro-tpm' | 'sev-snp';
  readonly snpReportVersion: SnpReportVersion;
  /** Version and body type of its TDX quotes. */
  readonly tdxQuoteFormat: (typeof TDX_QUOTE_FORMATS)[number];
  /** Number of its imitated GPUs. */
  readonly gpus: number;
  /** Milliseconds evidence of the development platform takes. */
  readonly quoteDelayMs: number;
  /** The machine's only containers, on an engine that runs others too; null for all. */
  readonly composeProject: string | null;
}

const USE_ATTESTATION_FILE =
  'replaced by default.core.simulator.attestation_file, which `dstack quote` writes and `dstack simulator` does not need';
/** Keys of the simulator of dstack 0.5.4. */
const REPLACED = [
  ['quote_file', USE_ATTESTATION_FILE],
  ['event_log_file', USE_ATTESTATION_FILE],
  ['sys_config_file', 'replaced by default.core.sys_config_file'],
] as const;

/** `default.core.simulator` of the agent. */
export const simulatorTable = z
  .strictObject({
    // The existing simulator's file has it. Only `platform` decides.
    enabled: ignored,
    quote_file: ignored,
    event_log_file: ignored,
    sys_config_file: ignored,
    attestation_file: pathValue.nullable().default(null),
    patch_report_data: z.boolean().default(true),
    mock_attestation_seed: hexTextOrBlank(32).nullable().default(null),
    machine: z.enum(['tdx', 'gcp-tdx', 'nitro-enclave', 'nitro-tpm', 'sev-snp']).default('tdx'),
    snp_report_version: z.literal(SNP_REPORT_VERSIONS).default(3),
    tdx_quote_format: z.enum(TDX_QUOTE_FORMATS).default('v4'),
    gpus: z.number().int().min(0).max(8).default(0),
    quote_delay_ms: z.number().int().min(0).max(60_000).default(0),
    compose_project: z.string().min(1).nullable().default(null),
  })
  .superRefine((raw, context) => {
    // Files for real machines have these keys too, switched off.
    if (raw.enabled !== true) return;
    for (const [key, message] of REPLACED)
      if (raw[key] !== undefined) context.addIssue({ code: 'custom', path: [key], message });
  });

export function simulatorOf(raw: z.infer<typeof simulatorTable>): SimulatorConfig {
  return {
    attestationFile: raw.attestation_file,
    patchReportData: raw.patch_report_data,
    mockAttestationSeed: raw.mock_attestation_seed === '' ? null : raw.mock_attestation_seed,
    machine: raw.machine,
    snpReportVersion: raw.snp_report_version,
    tdxQuoteFormat: raw.tdx_quote_format,
    gpus: raw.gpus,
    quoteDelayMs: raw.quote_delay_ms,
    composeProject: raw.compose_project,
  };
}
