import { z } from 'zod';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.js';
import { ignored, replaced } from '../../lib/config/unsupported.js';
import { camelCased, hostValue, listenHost } from '../../lib/config/values.js';

/** `core.onboard`: the service of a KMS that has no keys yet. */
export const onboardTable = z
  .strictObject({
    enabled: z.boolean().default(true),
    /** Bootstrap at the first start for this name; "" to wait for the operator. */
    auto_bootstrap_domain: z.string().default(''),
    address: listenHost.default('0.0.0.0'),
    port: z.number().int().min(0).max(65_535).default(8000),
    /** Names by which browsers may open it, besides IP addresses and `localhost`. */
    allowed_hosts: z.array(hostValue).max(64).default([]),
    public_key_handover: z.boolean().optional(),
    tls: replaced(
      'Onboard is served over plain HTTP: bind it to 127.0.0.1 and terminate TLS in a proxy, or use core.join',
    ),
    quote_enabled: ignored,
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

export function onboardOf(raw: z.infer<typeof onboardTable>) {
  const { public_key_handover: _handover, tls: _tls, quote_enabled: _quote, ...settings } = withTrustedProxies(raw);
  return camelCased(settings);
}
