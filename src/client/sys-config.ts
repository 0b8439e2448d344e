import { parseIfJson } from '../lib/encoding/json-limits.ts';
import { parseJsonDocument } from './json-document.ts';

/** Largest file in bytes; the boot flow has the same limit (notes/guest-agent.md section 13). */
export const MAX_SYS_CONFIG_BYTES = 32 * 1024;
const MAX_KMS_URLS = 256;

/**
 * The fields of `.sys-config.json` that the agent uses. The host writes the file, so it is trusted only for what the host
 * can decide anyway: addresses of services, and who reaches the machine.
 */
export interface SysConfig {
  /** Base URLs without `/prpc`, tried in order. */
  readonly kmsUrls: readonly string[];
  /** Services for collateral at this site; "" for none. */
  readonly pccsUrl: string;
  readonly amdKdsUrl: string;
  /** API of the host, such as `vsock://2:12000/api`; "" for none. */
  readonly hostApiUrl: string;
  /** Presented to the KMS, whose policy may ask for one; "" for none. Whoever has it may start the application. */
  readonly launchTicket: string;
  /** Who may ask the external listener, as the host wants it; null when it says nothing. */
  readonly guestAgentApi: unknown;
  /** JSON text passed on unchanged; verifiers check its claims against the measurements. */
  readonly vmConfig: string;
  /** Document whose hash is the HOST_DATA of an SEV-SNP guest; "" when the host gave none. */
  readonly mrConfig: string;
}

/**
 * Reads `.sys-config.json` (notes/guest-agent.md section 3.3).
 * @throws ConfigError CONFIG_MALFORMED or CONFIG_INVALID naming the key
 */
export function parseSysConfig(json: string): SysConfig {
  const file = parseJsonDocument(json, 'system configuration');
  const vmConfig = file.string('vm_config');
  const collateral = file.optionalObject('collateral_urls');
  const text = (name: string): string => file.optionalString(name) ?? '';
  return {
    pccsUrl: (collateral?.optionalString('pccs') ?? '') || text('pccs_url'),
    amdKdsUrl: collateral?.optionalString('amd_kds') ?? '',
    hostApiUrl: text('host_api_url'),
    launchTicket: text('launch_ticket'),
    guestAgentApi: file.value('guest_agent_api') ?? null,
    kmsUrls: file.strings('kms_urls', MAX_KMS_URLS, 'optional'),
    vmConfig,
    mrConfig: text('mr_config') || mrConfigWithin(vmConfig),
  };
}

/** The configuration of a machine whose host gives none. */
export const NO_SYS_CONFIG: SysConfig = parseSysConfig('{"vm_config":""}');

/** `mr_config` inside the VM configuration, used when the file itself has none (notes/attestation.md appendix A.2). */
function mrConfigWithin(vmConfig: string): string {
  const parsed = parseIfJson(vmConfig);
  const found = typeof parsed === 'object' && parsed !== null && 'mr_config' in parsed ? parsed.mr_config : '';
  return typeof found === 'string' ? found : '';
}
