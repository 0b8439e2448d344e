import { z } from 'zod';
import {
  checkProxyProtocol,
  type ProxyProtocolConfig,
  proxyProtocolKeys,
  proxyProtocolOf,
} from '../../daemon/config/proxy-protocol-config.js';
import { ignored, replaced } from '../../lib/config/unsupported.js';
import { hostValue, listenHost } from '../../lib/config/values.js';

/** The service of a KMS that has no keys yet. */
export interface OnboardConfig extends ProxyProtocolConfig {
  readonly enabled: boolean;
  /** Bootstrap at the first start for this name; "" to wait for the operator. */
  readonly autoBootstrapDomain: string;
  readonly address: string;
  readonly port: number;
  /** Names by which browsers may open it, besides IP addresses and `localhost`. */
  readonly allowedHosts: readonly string[];
}

/** `core.onboard` of the KMS. */
export const onboardTable = z
  .strictObject({
    enabled: z.boolean().default(true),
    auto_bootstrap_domain: z.string().default(''),
    address: listenHost.default('0.0.0.0'),
    port: z.number().int().min(0).max(65_535).default(8000),
    allowed_hosts: z.array(hostValue).max(64).default([]),
    public_key_handover: z.boolean().optional(),
    tls: replaced(
      'Onboard is served over plain HTTP: bind it to 127.0.0.1 and terminate TLS in a proxy, or use core.join',
    ),
    quote_enabled: ignored,
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

export function onboardOf(raw: z.infer<typeof onboardTable>): OnboardConfig {
  return {
    enabled: raw.enabled,
    autoBootstrapDomain: raw.auto_bootstrap_domain,
    address: raw.address,
    port: raw.port,
    allowedHosts: raw.allowed_hosts,
    ...proxyProtocolOf(raw),
  };
}
