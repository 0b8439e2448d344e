import { z } from 'zod';
import { camelCased, pathValue } from '../../lib/config/values.js';

const LABEL = /^(?!-)[a-z0-9-]{1,63}(?<!-)$/i;
const MAX_DNS_NAME = 253;
/** What stands before the trust domain in the DNS name of an application. */
const APP_PREFIX = { form: /^[0-9a-f]{40}\.app\./, length: 45 };

function dnsName(maxLength: number) {
  return z
    .string()
    .max(maxLength)
    .refine((name) => name.split('.').every((label) => LABEL.test(label)) && !/(^|\.)\d+$/.test(name), {
      error: 'must be a DNS name such as example.internal, without scheme, port or wildcard',
    })
    .transform((name) => name.toLowerCase());
}

/** The DNS names that a policy adds to the SVIDs of an application. */
export const identityNames = z
  .array(
    dnsName(MAX_DNS_NAME).refine((name) => !APP_PREFIX.form.test(name), {
      error: 'must not begin with <application id>.app., which is the name of that application',
    }),
  )
  .max(32)
  .transform((names) => [...new Set(names)]);

/** `[core.identity]` of the KMS. */
export const kmsIdentityTable = z
  .strictObject({
    trust_domain: dnsName(MAX_DNS_NAME - APP_PREFIX.length)
      .nullable()
      .default(null),
    svid_lifetime: z.int().min(10).max(86_400).default(3600),
  })
  .transform((table) => camelCased(table));

/** `[identity]` of the agent: where the SPIFFE identity is kept as PEM files; null for nowhere. */
export const agentIdentityTable = z.strictObject({ directory: pathValue.nullable().default(null) });
