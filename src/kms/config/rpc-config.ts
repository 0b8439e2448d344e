import { resolve } from 'node:path';
import { z } from 'zod';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.js';
import { alwaysOff, ignored } from '../../lib/config/unsupported.js';
import { camelCased, hostValue, pathValue, listenHost } from '../../lib/config/values.js';

const path = pathValue.optional();

/** `rpc`: the main listener of the KMS. */
export const rpcTable = z
  .strictObject({
    address: listenHost.default('0.0.0.0'),
    port: z.number().int().min(0).max(65_535).default(8000),
    /** Plain HTTP on the same address, with only `/ready` and `/health`; null for none. */
    health_port: z.number().int().min(1).max(65_535).nullable().default(null),
    /** Part of connections, calls and bytes of requests that one unauthenticated client may hold. */
    peer_share: z.number().positive().max(1).default(0.25),
    /** Host names and IP addresses in its certificate, besides the domain of this KMS. */
    alt_names: z.array(hostValue).max(32).default([]),
    tls: z
      .strictObject({
        key: path,
        certs: path,
        mutual: z
          .strictObject({
            ca_certs: path,
            mandatory: alwaysOff('anonymous calls are needed to obtain a client certificate'),
          })
          .prefault({}),
      })
      .prefault({}),
    workers: ignored,
    keep_alive: ignored,
    limits: ignored,
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

type Raw = z.infer<typeof rpcTable>;

export function rpcOf(raw: Raw) {
  const { tls: _tls, workers: _workers, keep_alive: _alive, limits: _limits, ...settings } = withTrustedProxies(raw);
  return camelCased(settings);
}

/** The files are always those in `core.cert_dir`. Others would be ignored, so naming them is an error. */
export function tlsFileProblems({ tls: { key, certs, mutual } }: Raw, certDir: string): string[] {
  const files = [
    ['rpc.tls.key', key, 'rpc.key'],
    ['rpc.tls.certs', certs, 'rpc.crt'],
    ['rpc.tls.mutual.ca_certs', mutual.ca_certs, 'tmp-ca.crt'],
  ] as const;
  return files.flatMap(([name, given, file]) => {
    const expected = resolve(certDir, file);
    return given === undefined || resolve(given) === expected
      ? []
      : [`${name}: must be ${expected}, the file in core.cert_dir`];
  });
}
