import { resolve } from 'node:path';
import { z } from 'zod';
import { camelCased, pathValue } from '../../lib/config/values.ts';
import { AUDIENCE } from '../../lib/crypto/jwt-svid.ts';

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

const audience = z.string().regex(AUDIENCE.form, `must be ${AUDIENCE.words}`);

/** The audiences that a policy allows an application. A `*` is refused, since it would be taken for a wildcard. */
export const tokenAudiences = z
  .array(audience.refine((text) => !text.includes('*'), { error: 'must be a whole audience: * is no wildcard' }))
  .max(256);

/** Relying parties compare it with `iss` letter by letter and append paths to it, so it has one spelling only. */
const issuerUrl = z
  .string()
  .max(255)
  .superRefine((text, context) => {
    const url = URL.parse(text);
    const right = url?.protocol === 'https:' ? url.origin + url.pathname.replace(/\/+$/, '') : null;
    if (right === null) context.addIssue('must be an https URL, such as https://kms.example.com:8000');
    else if (right.includes('/.well-known')) context.addIssue('must be the URL without /.well-known/…');
    else if (right !== text) context.addIssue(`must be written as ${right}`);
  });

/** `[core.identity]` of the KMS. */
export const kmsIdentityTable = z
  .strictObject({
    /**
     * The trust domain of [SPIFFE identities](docs/guides/mutual-tls.md).
     * @default derived from the first root
     */
    trust_domain: dnsName(MAX_DNS_NAME - APP_PREFIX.length)
      .nullable()
      .default(null),
    /** For how many seconds such an identity is valid. */
    svid_lifetime: z.int().min(10).max(86_400).default(3600),
    /**
     * Switches tokens on. It is the `https` URL at which relying parties find `/.well-known/openid-configuration`,
     * without a slash at its end. No application gets a certificate for its host.
     */
    issuer: issuerUrl.nullable().default(null),
    /** For how many seconds a token is valid. */
    token_lifetime: z.int().min(10).max(3600).default(300),
  })
  .transform((table) => camelCased(table));

/** `[identity]` of the agent. */
export const agentIdentityTable = z.strictObject({
  /** The folder in which the agent keeps the SPIFFE identity as [PEM files](docs/guides/mutual-tls.md#pem-files). */
  directory: pathValue.nullable().default(null),
  /** Up to 16 files, in each of which the agent keeps a valid token. */
  tokens: z
    .array(
      z.strictObject({
        /** The token's audience. */
        audience,
        /** The path of the file. */
        file: pathValue.refine((path) => !path.endsWith('/'), 'must name a file'),
      }),
    )
    .max(16)
    .refine((list) => new Set(list.map(({ file }) => resolve(file))).size === list.length, 'must not name a file twice')
    .default([]),
});
