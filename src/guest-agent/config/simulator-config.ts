import { z } from 'zod';
import { SNP_REPORT_VERSIONS } from '../../attestation/sev-snp/report.ts';
import { ignored } from '../../lib/config/unsupported.ts';
import { camelCased, hexTextOrBlank, pathValue } from '../../lib/config/values.ts';

const USE_ATTESTATION_FILE =
  'replaced by default.core.simulator.attestation_file, a recorded attestation, which the simulator does not need';
/** Keys of the simulator of dstack 0.5.4. */
const REPLACED = [
  ['quote_file', USE_ATTESTATION_FILE],
  ['event_log_file', USE_ATTESTATION_FILE],
  ['sys_config_file', 'replaced by default.core.sys_config_file'],
] as const;

const UPSTREAM_RELEASES = ['0.5', '0.6', '0.6.4'] as const;
/** Upstream dstack 0.5, 0.6.0 to 0.6.3, or 0.6.4 and later. */
export type UpstreamRelease = (typeof UPSTREAM_RELEASES)[number];

/** `default.core.simulator` of the agent: evidence that is recorded or made without a device. */
export const simulatorTable = z
  .strictObject({
    // The file of upstream's simulator has it. Only `platform` decides.
    enabled: ignored,
    quote_file: ignored,
    event_log_file: ignored,
    sys_config_file: ignored,
    /** For `fixture`: the recorded evidence. */
    attestation_file: pathValue.nullable().default(null),
    /** For `fixture`: write a caller's report data into that evidence. */
    patch_report_data: z.boolean().default(true),
    /**
     * For `development`: the seed of the simulated hardware, 32 bytes of hex. That platform makes its own collateral
     * unless `collateral_file` is set, so it uses neither `pccs_url` nor `collateral_cache_dir`.
     */
    mock_attestation_seed: hexTextOrBlank(32).nullable().default(null),
    /** The simulated machine: `tdx`, `gcp-tdx`, `nitro-enclave`, `nitro-tpm` or `sev-snp`. */
    machine: z.enum(['tdx', 'gcp-tdx', 'nitro-enclave', 'nitro-tpm', 'sev-snp']).default('tdx'),
    /** The version of its SEV-SNP reports, 2 to 5. */
    snp_report_version: z.literal(SNP_REPORT_VERSIONS).default(3),
    /** The version and body type of its TDX quotes: `v4`, `v5-type2`, `v5-type3` or `v5-type4`. */
    tdx_quote_format: z.enum(['v4', 'v5-type2', 'v5-type3', 'v5-type4']).default('v4'),
    /** The number of simulated GPUs, up to 8. */
    gpus: z.number().int().min(0).max(8).default(0),
    /** The time that a quote takes. */
    quote_delay_ms: z.number().int().min(0).max(60_000).default(0),
    /**
     * Show only the containers of this Compose project, on an engine that runs others too. `dstack dev` and `dstack simulator` set it.
     */
    compose_project: z.string().min(1).nullable().default(null),
    /**
     * Serve only the calls of this release of upstream's agent: `0.5`, `0.6` or `0.6.4`. `[[sockets]]` keep their
     * methods. `dstack dev --up` sets it.
     */
    upstream_release: z.enum(UPSTREAM_RELEASES).nullable().default(null),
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
