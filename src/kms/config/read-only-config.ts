import { z } from 'zod';
import { adminTlsOf, adminTlsTable } from './admin-tls.ts';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { camelCased, listenHost } from '../../lib/config/values.ts';

/** `core.read_only`: the listener with the public methods of the KMS. Upstream dstack calls it `listeners.public`. */
export const readOnlyTable = z
  .strictObject({
    /** Serve the read-only listener. */
    enabled: z.boolean().default(false),
    /** The address of that listener. */
    address: listenHost.default('0.0.0.0'),
    /** The port of that listener. */
    port: z.number().int().min(0).max(65_535).default(8002),
    tls: adminTlsTable.prefault({}),
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

/** null when the listener is switched off. */
export function readOnlyOf(raw: z.infer<typeof readOnlyTable>, certDir: string) {
  const { enabled, tls, ...settings } = withTrustedProxies(raw);
  return enabled ? camelCased({ ...settings, tls: adminTlsOf(tls, certDir) }) : null;
}
