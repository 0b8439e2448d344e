// The certificates and the key for TLS to the policy database, found where libpq looks for them.
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readPath } from '../../lib/files/path.ts';
import type { DatabaseAddress } from './database-url.ts';

const MAX_PEM_BYTES = 1024 * 1024;

export const tlsOf = (address: DatabaseAddress): ConnectionOptions | false =>
  address.servers.some(({ hasTls }) => hasTls) && tlsOptions(address);

/** As with libpq, the public CAs count only on request. The files are read for each connection, so they can be renewed. */
export function tlsOptions({ files }: DatabaseAddress): ConnectionOptions {
  const pathOf = (name: keyof typeof files, usual: string): string | undefined => {
    const fallback = join(homedir(), '.postgresql', usual);
    return files[name] ?? (process.env[`PG${name.toUpperCase()}`] || (existsSync(fallback) ? fallback : undefined));
  };
  const read = (path: string): string => {
    try {
      return readConfiguredText(readPath(path), MAX_PEM_BYTES);
    } catch (error) {
      throw new CommandError('USAGE', `a file for the policy database cannot be used: ${messageChain(error)}`);
    }
  };
  const ca = pathOf('sslrootcert', 'root.crt');
  if (ca === undefined)
    throw new CommandError(
      'USAGE',
      'the certificate of the policy database cannot be verified: name its CA by sslrootcert in the URL, or by PGSSLROOTCERT',
    );
  const cert = pathOf('sslcert', 'postgresql.crt');
  const key = pathOf('sslkey', 'postgresql.key');
  return {
    // NODE_TLS_REJECT_UNAUTHORIZED would otherwise decide this.
    rejectUnauthorized: true,
    ...(ca !== 'system' && { ca: read(ca) }),
    ...(cert !== undefined && key !== undefined && { cert: read(cert), key: read(key) }),
  };
}
