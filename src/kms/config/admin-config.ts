import { join, resolve } from 'node:path';
import { z } from 'zod';
import { adminTlsOf, adminTlsTable } from './admin-tls.ts';
import { foldListeners } from './kms-listeners.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import {
  checkProxyProtocol,
  proxyProtocolKeys,
  withTrustedProxies,
} from '../../daemon/config/proxy-protocol-config.ts';
import { camelCased, hexTextOrBlank, pathOrBlank, pathValue, listenHost } from '../../lib/config/values.ts';

export type AdminConfig = ReturnType<typeof adminOf>;
export type AdminTcpConfig = NonNullable<AdminConfig['tcp']>;

/** Characters. A random token of this length cannot be guessed, at any speed. */
export const MIN_TOKEN = 20;

/** `core.cert_dir` of the KMS. */
export const certDirKey = pathValue.default('/etc/kms/certs');
const adminSocketKey = pathOrBlank.optional();

/** What `sha256sum` prints for a variable that was not set. */
const SHA256_OF_NOTHING = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

/** `core.admin`: how administrators reach the KMS (notes/kms.md section 18). */
export const adminTable = z
  .strictObject({
    /**
     * The unix socket for [administration](docs/guides/operations.md#administration). Its mode 0600 is the only
     * credential. `""` turns it off.
     * @default `admin.sock` in `cert_dir`
     */
    socket: adminSocketKey,
    /**
     * Open the admin port, which has the same API over TCP. The keys below are about that port.
     * @default `true` with `auth_token_hash`
     */
    enabled: z.boolean().optional(),
    /**
     * The address of the admin port. Beyond loopback, it needs TLS and a credential.
     * @default `0.0.0.0` without `enabled`, else `127.0.0.1`
     */
    address: listenHost.optional(),
    /** The TCP port. */
    port: z.number().int().min(0).max(65_535).default(8001),
    /**
     * A token that opens the port, of 20 characters or more.
     * @default none with `auth_token_hash`; else `$DSTACK_KMS_ADMIN_TOKEN` or `$ADMIN_API_TOKEN`
     */
    auth_token: z.string().default(''),
    /** The SHA-256 of such a token, for a configuration that others can read. Keep the token like a backup. */
    auth_token_hash: hexTextOrBlank(32)
      .refine((hash) => hash !== SHA256_OF_NOTHING, 'is the hash of an empty token')
      .default(''),
    /**
     * Turns TLS on. With an empty table, the port shares the main listener's certificate.
     * @default `{}` without `enabled`, else plain HTTP
     */
    tls: adminTlsTable.optional(),
    /**
     * Serve the port in Onboard mode too. With `false`, it opens with the main listener, as in upstream dstack.
     * @default `true` without TLS
     */
    open_before_keys: z.boolean().optional(),
    /** A file of users with bcrypt hashes. */
    htpasswd_file: pathOrBlank.default(''),
    /** Allow the port without any credential, on loopback. */
    insecure_no_auth: z.boolean().default(false),
    ...proxyProtocolKeys,
  })
  .superRefine(checkProxyProtocol);

type Environment = Readonly<Record<string, string | undefined>>;

export function adminOf(raw: z.infer<typeof adminTable>, certDir: string, environment: Environment) {
  const {
    socket,
    enabled,
    address,
    auth_token: token,
    auth_token_hash: tokenHash,
    open_before_keys: openBeforeKeys,
    htpasswd_file: htpasswdFile,
    insecure_no_auth: _noAuth,
    ...settings
  } = withTrustedProxies(raw);
  const isOpenedByHash = enabled === undefined && tokenHash !== '';
  const tls = adminTlsOf(raw.tls ?? (isOpenedByHash ? {} : undefined), certDir);
  const variables = tokenHash === '' ? environment : {};
  const tcp = camelCased({
    ...settings,
    address: address ?? (isOpenedByHash ? '0.0.0.0' : '127.0.0.1'),
    token: readToken(token) ?? adminTokenIn(variables) ?? readToken(variables['ADMIN_API_TOKEN']),
    tokenHash: tokenHash || null,
    tls,
    openBeforeKeys: openBeforeKeys ?? tls === null,
    htpasswdFile: htpasswdFile || null,
  });
  return { socket: socketOf(socket, certDir), tcp: enabled === true || isOpenedByHash ? tcp : null } as const;
}

/** White space around a token is that of its file. An empty token is none. */
const readToken = (text = ''): string | null => text.trim() || null;

/** The KMS and the commands both read the variable here, so that one value is one token to both. */
export const adminTokenIn = (environment: Environment): string | null =>
  readToken(environment['DSTACK_KMS_ADMIN_TOKEN']);

const socketSettings = z.object({
  core: z.object({ cert_dir: certDirKey, admin: z.object({ socket: adminSocketKey }).prefault({}) }).prefault({}),
});

/**
 * Where the socket is, for commands: they need neither a valid configuration nor its secrets.
 * @throws ConfigError CONFIG_INVALID
 */
export function adminSocketOf(value: unknown, source: string): string | null {
  const { cert_dir: certDir, admin } = parseConfig(socketSettings, foldListeners(value, source).value, source).core;
  return socketOf(admin.socket, certDir);
}

/** In the key directory by default: whoever may open it there could read the keys too. */
function socketOf(socket: string | undefined, certDir: string): string | null {
  return socket === '' ? null : resolve(socket ?? join(certDir, 'admin.sock'));
}

/** True when whoever reaches the port is an administrator. */
export function isOpenToAll({ token, tokenHash, htpasswdFile }: AdminTcpConfig): boolean {
  return token === null && tokenHash === null && htpasswdFile === null;
}

/** An open port must be asked for by name. */
export function adminProblem({ tcp }: AdminConfig, insecureNoAuth: boolean): string | null {
  if (tcp?.tls === 'rpc' && tcp.openBeforeKeys)
    return 'core.admin.open_before_keys: there is no RPC certificate before the keys; name other files in core.admin.tls';
  if (tcp === null || insecureNoAuth || !isOpenToAll(tcp)) return null;
  return 'core.admin.enabled: admin API is enabled but neither auth_token nor htpasswd_file is configured; set one, or auth_token_hash, or insecure_no_auth = true, or use the unix socket, which needs neither';
}

/** True when replicas can get the root keys on the admin port: it asks for a token, and shows the attested certificate. */
export function hasTokenHandover({ tcp }: AdminConfig): boolean {
  return tcp?.tls === 'rpc' && (tcp.token !== null || tcp.tokenHash !== null);
}
