import { release } from 'node:os';
import type { Attestation, PlatformEvidence } from '../../attestation/evidence/attestation.ts';
import { recordingJson } from '../../attestation/recording.ts';
import { isoTime } from '../../attestation/verdict/claims.ts';
import { decodeAttestation, encodeAttestation } from '../../attestation/wire/decode.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { tryRead } from '../../lib/errors/format-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { buildVersion } from '../../lib/files/build-version.ts';
import type { Answer } from '../collateral/record.ts';
import type { Finding } from './finding.ts';

export interface ReportContent {
  readonly findings: readonly Finding[];
  readonly evidence: Uint8Array | null;
  readonly challenge: Uint8Array;
  readonly answers: readonly Answer[];
  readonly agentVersion: string | null;
  /** Unix seconds. */
  readonly at: number;
}

/** The keys that describe the machine's shape and image (notes/attestation.md appendix A.3). Hosts add others. */
const VM_CONFIG_KEYS = `os_image_hash cpu_count memory_size qemu_single_pass_add_pages pic qemu_version pci_hole64_size
  hugepages num_gpus num_nvswitches num_nics num_verity_volumes swtpm hotplug_off image host_share_mode ovmf_variant
  tdx_attestation_variant tdx_measurement gcp_measurement aws_measurement numa_nodes extra_root_devices
  sev_snp_measurement mr_config`.split(/\s+/);

/**
 * The file of `--report`, built only from values that are known to hold no secret. It is both an answer with evidence
 * and a recording of collateral, so that `dstack verify` reads it as it is.
 */
export function reportText({ findings, evidence, challenge, answers, agentVersion, at }: ReportContent): string {
  const report = {
    at: isoTime(at),
    versions: {
      dstack: buildVersion(),
      agent: /^v?\d[\w.+-]{0,40}$/.test(agentVersion ?? '') ? agentVersion : null,
      node: process.versions.node,
      kernel: release(),
      architecture: process.arch,
    },
    checks: findings.map(({ subject, status, code, says, isPublic }) => ({
      subject,
      status,
      code,
      says: isPublic ? says : undefined,
    })),
    report_data: hex(challenge),
    ...(evidence === null ? {} : publicEvidence(evidence)),
    ...(JSON.parse(recordingJson(answers)) as object),
  };
  return `${JSON.stringify(report, null, 2)}\n`;
}

function publicEvidence(evidence: Uint8Array): { readonly attestation?: string; readonly omitted?: string } {
  try {
    const attestation = decodeAttestation(evidence);
    const { platform, stack } = attestation;
    // An event log cannot be verified without one of its payloads.
    if (!hasOnlyBootEvents(attestation))
      return { attestation: hex(signedPart(platform)), omitted: 'the event log, which has events of the application' };
    return {
      attestation: hex(encodeAttestation({ ...attestation, stack: { ...stack, config: vmConfigIn(stack.config) } })),
    };
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    return { omitted: 'the evidence, which cannot be decoded and so not be told from a secret' };
  }
}

/** Applications start after the event `system-ready`. An enclave has no such event, and only states its id. */
function hasOnlyBootEvents({ stack }: Attestation): boolean {
  const names = stack.runtimeEvents.map(({ event }) => event);
  return names.indexOf('system-ready') === names.length - 1 || names.join() === 'app-id';
}

function signedPart(platform: PlatformEvidence): Uint8Array {
  switch (platform.kind) {
    case 'tdx':
    case 'gcp-tdx':
      return platform.quote;
    case 'nitro-enclave':
      return platform.nsmQuote;
    case 'aws-nitro-tpm':
      return platform.attestationDoc;
    case 'sev-snp':
      return platform.report;
  }
}

/** Some agents put the whole system configuration into their evidence, with its tickets and tokens. */
function vmConfigIn(config: string): string {
  const outer = tryRead(() => readJson(config));
  const inner = isJsonObject(outer) ? outer['vm_config'] : null;
  const fields = typeof inner === 'string' ? tryRead(() => readJson(inner)) : outer;
  if (config === '' || !isJsonObject(fields)) return '';
  return JSON.stringify(Object.fromEntries(Object.entries(fields).filter(([key]) => VM_CONFIG_KEYS.includes(key))));
}
