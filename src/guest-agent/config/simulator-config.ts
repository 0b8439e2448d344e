import { z } from 'zod';
import { SNP_REPORT_VERSIONS } from '../../attestation/sev-snp/report.js';
import { ignored } from '../../lib/config/unsupported.js';
import { camelCased, hexTextOrBlank, pathValue } from '../../lib/config/values.js';

const USE_ATTESTATION_FILE =
  'replaced by default.core.simulator.attestation_file, which `dstack quote` writes and `dstack simulator` does not need';
/** Keys of the simulator of dstack 0.5.4. */
const REPLACED = [
  ['quote_file', USE_ATTESTATION_FILE],
  ['event_log_file', USE_ATTESTATION_FILE],
  ['sys_config_file', 'replaced by default.core.sys_config_file'],
] as const;

/** `default.core.simulator` of the agent: evidence that is recorded or made without a device. */
export const simulatorTable = z
  .strictObject({
    // The file of upstream's simulator has it. Only `platform` decides.
    enabled: ignored,
    quote_file: ignored,
    event_log_file: ignored,
    sys_config_file: ignored,
    /** Versioned attestation served by the fixture platform. */
    attestation_file: pathValue.nullable().default(null),
    patch_report_data: z.boolean().default(true),
    mock_attestation_seed: hexTextOrBlank(32).nullable().default(null),
    /** The machine that the development platform imitates. */
    machine: z.enum(['tdx', 'gcp-tdx', 'nitro-enclave', 'nitro-tpm', 'sev-snp']).default('tdx'),
    snp_report_version: z.literal(SNP_REPORT_VERSIONS).default(3),
    /** Version and body type of its TDX quotes. */
    tdx_quote_format: z.enum(['v4', 'v5-type2', 'v5-type3', 'v5-type4']).default('v4'),
    /** Number of its imitated GPUs. */
    gpus: z.number().int().min(0).max(8).default(0),
    /** Time that its evidence takes. */
    quote_delay_ms: z.number().int().min(0).max(60_000).default(0),
    /** The machine's only containers, on an engine that runs others too; null for all. */
    compose_project: z.string().min(1).nullable().default(null),
  })
  .superRefine((raw, context) => {
    // Files for real machines have these keys too, switched off.
    if (raw.enabled !== true) return;
    for (const [key, message] of REPLACED)
      if (raw[key] !== undefined) context.addIssue({ code: 'custom', path: [key], message });
  });

export function simulatorOf(raw: z.infer<typeof simulatorTable>) {
  const { enabled: _enabled, quote_file: _quote, event_log_file: _log, sys_config_file: _config, ...settings } = raw;
  return camelCased({ ...settings, mock_attestation_seed: raw.mock_attestation_seed || null });
}
