import { createPrivateKey, X509Certificate } from 'node:crypto';
import { resolve } from 'node:path';
import { z } from 'zod';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { alwaysOff, ignored } from '../../lib/config/unsupported.ts';
import { pathOrBlank } from '../../lib/config/values.ts';

/** PEM files of the operator, or `rpc` for the certificate of the main listener. */
export type AdminTls = 'rpc' | { readonly key: string; readonly certs: string };

const MAX_PEM_BYTES = 1024 * 1024;

/** `core.admin.tls` of the KMS. */
export const adminTlsTable = z.strictObject({
  /**
   * A PEM file with the listener's TLS key. For plain HTTP, set both `key` and `certs` to `""`.
   * @default that of the main listener
   */
  key: pathOrBlank.optional(),
  /**
   * A PEM file with its certificate chain.
   * @default that of the main listener
   */
  certs: pathOrBlank.optional(),
  mutual: z
    .strictObject({
      ca_certs: ignored,
      /** `true` stops the start. */
      mandatory: alwaysOff('administrators authenticate by auth_token, auth_token_hash or htpasswd_file'),
    })
    .optional(),
});

/** null for plain HTTP: no table, or both paths blank. */
export function adminTlsOf(raw: z.infer<typeof adminTlsTable> | undefined, certDir: string): AdminTls | null {
  if (raw === undefined || (raw.key === '' && raw.certs === '')) return null;
  const [rpcKey, rpcCerts] = [resolve(certDir, 'rpc.key'), resolve(certDir, 'rpc.crt')];
  const [key, certs] = [resolve(raw.key || rpcKey), resolve(raw.certs || rpcCerts)];
  return key === rpcKey && certs === rpcCerts ? 'rpc' : { key, certs };
}

/** @throws ConfigError unless the files are a key and its certificate chain */
export function readAdminTls(
  files: Exclude<AdminTls, 'rpc'>,
  listener = 'admin',
): { readonly key: string; readonly cert: string } {
  const [key, cert] = [readConfiguredText(files.key, MAX_PEM_BYTES), readConfiguredText(files.certs, MAX_PEM_BYTES)];
  const message = `tls of the ${listener} listener: ${files.key} and ${files.certs} are not a key and its certificate in PEM`;
  try {
    if (new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) return { key, cert };
  } catch (cause) {
    throw new ConfigError('CONFIG_INVALID', message, { cause });
  }
  throw new ConfigError('CONFIG_INVALID', message);
}
