import { z } from 'zod';
import { readSubnet, type Subnet } from '../../lib/encoding/subnet.ts';
import { textValue } from '../../lib/config/values.ts';

export interface ProxyProtocolConfig {
  /** Connections from these addresses begin with a PROXY protocol header; absent when the protocol is off. */
  readonly trustedProxies?: readonly Subnet[];
}

/** Keys of every TCP listener that can stand behind a load balancer. */
export const proxyProtocolKeys = {
  /** Require a [PROXY header](docs/guides/kubernetes.md#load-balancers) from `trusted_proxies`. */
  proxy_protocol: z.boolean().default(false),
  /** The addresses or CIDR ranges of those proxies. */
  trusted_proxies: z.array(textValue(readSubnet)).max(256).default([]),
};

type Raw = z.infer<z.ZodObject<typeof proxyProtocolKeys>>;

export function checkProxyProtocol(raw: Raw, context: z.RefinementCtx): void {
  if (raw.proxy_protocol && raw.trusted_proxies.length === 0)
    context.addIssue({
      code: 'custom',
      path: ['proxy_protocol'],
      message: 'needs trusted_proxies, the addresses of the proxies, such as ["10.0.0.0/24"]',
    });
}

/** The table of a listener, with `trustedProxies` in place of these two keys. */
export function withTrustedProxies<Table extends Raw>(table: Table): Omit<Table, keyof Raw> & ProxyProtocolConfig {
  const { proxy_protocol: isOn, trusted_proxies: trustedProxies, ...rest } = table;
  return isOn ? { ...rest, trustedProxies } : rest;
}
