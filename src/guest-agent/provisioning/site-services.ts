import { DEFAULT_AMD_KDS_URL } from '../../attestation/certificate-fetcher.ts';
import { DEFAULT_PCCS_URL } from '../../attestation/dcap/ask-pccs.ts';
import type { AgentCore } from '../config/agent-config.ts';
import type { SysConfig } from '../../client/sys-config.ts';
import type { Log } from '../../lib/log/log.ts';
import { pccsPin } from '../../attestation/dcap/pccs-pin.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';

/** Services that have the collateral for verifying a KMS. */
export interface SiteServices {
  /** In the order in which they are asked. */
  readonly pccsUrls: readonly string[];
  readonly amdKdsUrl: string;
}

/**
 * The services of the agent's own configuration, otherwise those that the host names for its site, then the built-in
 * ones. Whoever delivers collateral cannot forge it.
 */
export function siteServices(
  core: Pick<AgentCore, 'pccsUrls' | 'amdKdsUrl'>,
  sys: Pick<SysConfig, 'pccsUrl' | 'amdKdsUrl'>,
  log: Log,
): SiteServices {
  const usable = (url: string): readonly string[] => {
    if (url === '') return [];
    const hasBadPin = tryRead(() => pccsPin(url)) instanceof FormatError;
    if (URL.canParse(url) && /^https?:$/.test(new URL(url).protocol) && !hasBadPin) return [url];
    log.warn(
      { url },
      `the system configuration names a collateral service that ${hasBadPin ? 'has a malformed pin' : 'is no http or https URL'}: it is not used`,
    );
    return [];
  };
  const [amdKdsUrl = DEFAULT_AMD_KDS_URL] = core.amdKdsUrl === '' ? usable(sys.amdKdsUrl) : [core.amdKdsUrl];
  return {
    pccsUrls: core.pccsUrls.length > 0 ? core.pccsUrls : [...usable(sys.pccsUrl), DEFAULT_PCCS_URL],
    amdKdsUrl,
  };
}
