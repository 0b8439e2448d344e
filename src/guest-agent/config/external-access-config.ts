import { z } from 'zod';
import { SCOPES } from '../../http/caller/scope.ts';
import { parseConfig } from '../../lib/config/load-file.ts';
import { camelCased, hexValue } from '../../lib/config/values.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';

/** Who may ask the external listener for what. */
export type ExternalAccess = ReturnType<typeof accessOf>;

const issuer = {
  /** The issuer's name, which its tokens have in `iss`. */
  name: z.string().min(1),
  /** Its Ed25519 keys, each as 32 bytes of hex. */
  public_keys: z.array(hexValue(32)).max(16),
};
const access = {
  /** The scopes that need no token, once `external.access` exists. */
  anonymous_scopes: z.array(z.enum(SCOPES)).default([]),
  /** Who else may sign tokens, besides the application: `[{ name = "ops", public_keys = ["<hex>"] }]`. */
  external_issuers: z.array(z.strictObject(issuer)).max(64).default([]),
};

/** `external.access` of the agent. */
export const externalAccessTable = z.strictObject(access).transform(accessOf);

/** The host writes the same table. A newer one may have more keys, and null for those that it leaves out. */
const hostTable = z
  .object({ ...access, external_issuers: z.array(z.object(issuer)).max(64).default([]) })
  .transform(accessOf);

/** @throws ConfigError CONFIG_INVALID naming every offending key */
export function parseHostAccess(table: unknown): ExternalAccess {
  const given = isJsonObject(table)
    ? Object.fromEntries(Object.entries(table).filter(([, value]) => value !== null))
    : table;
  return parseConfig(hostTable, given, 'guest_agent_api of the system configuration');
}

function accessOf({ external_issuers: issuers, ...settings }: z.infer<z.ZodObject<typeof access>>) {
  return camelCased({ ...settings, issuers: issuers.map((entry) => camelCased(entry)) });
}
