import { z } from 'zod';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { ignored, replaced } from '../../lib/config/unsupported.ts';
import { camelCased, hostValue, listenHost } from '../../lib/config/values.ts';

/** `core.onboard`: the service of a KMS that has no keys yet. */
export const onboardTable = z
  .strictObject({
    /** Serve Onboard while the KMS has no keys. */
    enabled: z.boolean().default(true),
    /**
     * Bootstrap unattended at the first start, under this name. `bootstrap_info` of `GetMeta` then has the evidence of
     * the root keys. With `join`, the KMS joins instead.
     */
    auto_bootstrap_domain: z.string().default(''),
    /** The address of Onboard. */
    address: listenHost.default('0.0.0.0'),
    /** The port of Onboard. */
    port: z.number().int().min(0).max(65_535).default(8000),
    /** Names by which a browser may open Onboard, besides IP addresses and `localhost`. */
    allowed_hosts: z.array(hostValue).max(64).default([]),
    /**
     * With `false`, root keys leave only by the admin port. That port must have a token, and share the main listener's
     * certificate.
     * @default `true`; `false` with `[listeners]`
     */
    public_key_handover: z.boolean().optional(),
    /** It stops the start, since Onboard serves only plain HTTP. */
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
