import { hex } from '../lib/encoding/hex.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { ownIssuer, scopesOfToken } from './access-token.ts';
import type { ExternalAccess } from './config/external-access-config.ts';
import type { DomainKeyDeriver } from './domain-key.ts';

/** Name of the key with which processes of the application sign tokens; they get it with GetKey of `/v1`. */
const ISSUER_DOMAIN = 'dstack:guest-api:issuer:v1';

export interface ScopeGrantsOptions extends ExternalAccess {
  readonly domainKeys: DomainKeyDeriver;
  /** Of this instance, 20 bytes; null when its evidence names none. */
  readonly appId: () => Promise<Uint8Array | null>;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * The scopes of a request, by its Authorization header (null for none): those for everybody, and those of its token.
 * Rejects with ServiceError UNAUTHORIZED for a token that does not count, also where none is needed: its sender means to
 * have more rights than it gets.
 */
export type ScopeGrants = (authorization: string | null) => Promise<ReadonlySet<string>>;

export function createScopeGrants(options: ScopeGrantsOptions): ScopeGrants {
  const { anonymousScopes, issuers, domainKeys, clock } = options;
  const external = issuers.map(({ name, publicKeys }) => [name, publicKeys] as const);
  const everybody: ReadonlySet<string> = new Set(anonymousScopes);
  return async (authorization) => {
    const token = /^bearer +(\S*) *$/i.exec(authorization ?? '')?.[1];
    if (token === undefined) return everybody;
    const appId = await options.appId();
    if (appId === null) throw new ServiceError('UNAUTHORIZED', 'this machine has no application that tokens are for');
    const { publicKey } = domainKeys.getKey({
      domain: ISSUER_DOMAIN,
      algorithm: 'ed25519',
      rootEpoch: null,
      appEpoch: null,
    });
    const keys = new Map([...external, [ownIssuer(hex(appId)), [publicKey]] as const]);
    return new Set([...everybody, ...scopesOfToken(token, { appId: hex(appId), keys }, clock())]);
  };
}
