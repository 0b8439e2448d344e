import { z } from 'zod';
import { type AdminTls, adminTlsOf, adminTlsTable } from './admin-tls.js';
import {
  checkProxyProtocol,
  type ProxyProtocolConfig,
  proxyProtocolKeys,
  proxyProtocolOf,
} from '../../daemon/config/proxy-protocol-config.js';
import { listenHost } from '../../lib/config/values.js';

/** The listener with the public methods of the KMS. */
export interface ReadOnlyConfig extends ProxyProtocolConfig {
  readonly address: string;
  readonly port: number;
  /** null for plain HTTP. */
  readonly tls: AdminTls | null;
}

/** `core.read_only` of the KMS, which upstream dstack calls `listeners.public`. */
export const readOnlyTable = z
  .strictObject({
    enabled: z.boolean().default(false),
    address: listenHost.default('0.0.0.0'),
    port: z.number().int().min(0).max(65_535).default(8002),
    tls: adminTlsTable.prefault({}),
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

export function readOnlyOf(raw: z.infer<typeof readOnlyTable>, certDir: string): ReadOnlyConfig | null {
  const { enabled, address, port } = raw;
  return enabled ? { address, port, tls: adminTlsOf(raw.tls, certDir), ...proxyProtocolOf(raw) } : null;
}
