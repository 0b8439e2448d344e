import { resolve } from 'node:path';
import { z } from 'zod';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { alwaysOff, ignored } from '../../lib/config/unsupported.ts';
import { camelCased, hostValue, pathValue, listenHost } from '../../lib/config/values.ts';

const path = pathValue.optional();

/** `rpc`: the main listener of the KMS. */
export const rpcTable = z
  .strictObject({
    /**
     * Where the KMS serves RA-TLS. `0.0.0.0` serves only IPv4. On every listener, `::` serves IPv6 and IPv4, or only
     * IPv4 on a machine without IPv6.
     */
    address: listenHost.default('0.0.0.0'),
    /** The port of that listener. */
    port: z.number().int().min(0).max(65_535).default(8000),
    /**
     * A [plain port for health checks](docs/guides/kubernetes.md#a-plain-port-for-health-checks) on the same
     * address. It has only `/ready` and `/health`.
     */
    health_port: z.number().int().min(1).max(65_535).nullable().default(null),
    /**
     * The share of the [limits](docs/reference/limits.md) for one unauthenticated address or IPv6 /64. Attested callers
     * get twice that.
     */
    peer_share: z.number().positive().max(1).default(0.25),
    /**
     * Up to 32 more host names or IP addresses in its certificate, besides the KMS's domain. No application gets a
     * certificate for them.
     */
    alt_names: z.array(hostValue).max(32).default([]),
    tls: z
      .strictObject({
        /** If it is set, it must be `rpc.key` in `core.cert_dir`. */
        key: path,
        /** If it is set, it must be `rpc.crt` in `core.cert_dir`. */
        certs: path,
        mutual: z
          .strictObject({
            /** If it is set, it must be `tmp-ca.crt` in `core.cert_dir`. */
            ca_certs: path,
            /** `true` stops the start. */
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
