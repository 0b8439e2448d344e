import { z } from 'zod';
import { SCOPES, type Scope } from '../../http/caller/scope.js';
import { parseConfig } from '../../lib/config/load-file.js';
import { hexValue } from '../../lib/config/values.js';

/** Who may ask the external listener for what. */
export interface ExternalAccess {
  /** Needs no token. */
  readonly anonymousScopes: readonly Scope[];
  /** Who else than the application itself may issue tokens, with Ed25519 keys of 32 bytes. */
  readonly issuers: readonly { readonly name: string; readonly publicKeys: readonly Uint8Array[] }[];
}

const issuer = { name: z.string().min(1), public_keys: z.array(hexValue(32)).max(16) };
const access = {
  anonymous_scopes: z.array(z.enum(SCOPES)).default([]),
  external_issuers: z.array(z.strictObject(issuer)).max(64).default([]),
};

/** `external.access` of the agent. */
export const externalAccessTable = z.strictObject(access).transform(accessOf);

/** The host writes the same table. A newer one may have more keys. */
const hostTable = z
  .object({ ...access, external_issuers: z.array(z.object(issuer)).max(64).default([]) })
  .transform(accessOf);

/** @throws ConfigError CONFIG_INVALID naming every offending key */
export function parseHostAccess(table: unknown): ExternalAccess {
  return parseConfig(hostTable, table, 'guest_agent_api of the system configuration');
}

function accessOf(raw: {
  readonly anonymous_scopes: readonly Scope[];
  readonly external_issuers: readonly { readonly name: string; readonly public_keys: readonly Uint8Array[] }[];
}): ExternalAccess {
  return {
    anonymousScopes: raw.anonymous_scopes,
    issuers: raw.external_issuers.map(({ name, public_keys }) => ({ name, publicKeys: public_keys })),
  };
}
