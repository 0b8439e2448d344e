import { z } from 'zod';
import { chainOf, chainTable } from './chain-config.ts';
import { providerProblems } from './chain-rules.ts';
import { pinnedCas } from './pinned-cas.ts';
import { chosen } from '../../daemon/config/weak-choices.ts';
import { duration } from '../../lib/config/duration.ts';
import { camelCased, pathOrBlank } from '../../lib/config/values.ts';

export type AuthApiConfig = ReturnType<typeof authApiOf>;

const NO_POLICY =
  'names no policy, and there is no default: set webhook.url with webhook.ca, or file.path, or the table chain';

/** `core.auth_api`: how the KMS decides on releases. */
export const authApiTable = z
  .strictObject({
    /**
     * Where [the policy](docs/guides/policy.md) comes from: `webhook`, `file`, `chain` or `dev`.
     * @default the one of `webhook`, `file` and `chain` that you give
     */
    type: z.enum(['webhook', 'dev', 'file', 'chain']).optional(),
    /** Allow `http://` beyond loopback. Whoever controls the network then decides who gets keys. */
    insecure_allow_http: z.boolean().default(false),
    /**
     * Allow a policy service or a chain's providers without `ca`, and one CA for a quorum of providers. Whoever gets
     * certificates for their names then decides who gets keys.
     */
    insecure_allow_public_cas: z.boolean().default(false),
    /** Allow a chain's quorum of one provider, or one that leaves no provider spare. */
    insecure_allow_few_providers: z.boolean().default(false),
    chain: chainTable.optional(),
    webhook: z
      .strictObject({
        /**
         * The [policy service](docs/guides/policy-service.md#pin-its-ca). Beyond loopback, it needs `https://` and `ca`.
         */
        url: z.url({ protocol: /^https?$/ }).optional(),
        /**
         * The text of up to 16 certificates in PEM. [Only these](docs/guides/policy-service.md#pin-its-ca) can then
         * vouch for the policy service. It needs an `https://` URL.
         * @default the public CAs, with `insecure_allow_public_cas` or on loopback
         */
        ca: pinnedCas.optional(),
        /**
         * [Which calls](docs/spec/policy-service.md#services-that-have-only-bootauth) the KMS makes: `auto`,
         * `authorize` or `bootAuth`. Set `authorize` if you require launch tickets.
         */
        calls: z.enum(['auto', 'authorize', 'bootAuth']).default('auto'),
        /**
         * Which [device id](docs/guides/aws.md#device-ids) the service gets for an enclave: `pcr4` or
         * `legacy`. `auto` follows the generation of the service.
         */
        nitro_device_id: z.enum(['auto', 'pcr4', 'legacy']).default('auto'),
        /** The longest time for one request. */
        timeout: duration.default(10),
      })
      .prefault({}),
    dev: z
      .strictObject({
        /**
         * The gateway that the `dev` policy names. That policy allows every genuine machine, but releases no root keys.
         * It needs simulated roots.
         */
        gateway_app_id: z.string().default('any'),
      })
      .prefault({}),
    file: z
      .strictObject({
        /** The [policy file](docs/guides/policy.md#policy-file). */
        path: pathOrBlank.default(''),
      })
      .prefault({}),
  })
  .transform((raw, context) => {
    const given = chosen({
      webhook: raw.webhook.url !== undefined,
      file: raw.file.path !== '',
      chain: raw.chain !== undefined,
    });
    const type = raw.type ?? (given.length === 1 ? given[0] : undefined);
    if (type !== undefined) return { ...raw, type };
    const message =
      given.length === 0 ? NO_POLICY : `has ${given.join(' and ')}: keep one, or choose with core.auth_api.type`;
    context.addIssue({ code: 'custom', message });
    return z.NEVER;
  })
  .superRefine(({ type, file, chain, webhook }, context) => {
    if (type === 'webhook' && webhook.url === undefined)
      context.addIssue({
        code: 'custom',
        path: ['webhook', 'url'],
        message: 'is missing, and has no default: give the address of the policy service',
      });
    else if (type === 'webhook' && webhook.ca !== undefined && !/^\s*https:/i.test(String(webhook.url)))
      context.addIssue({ code: 'custom', path: ['webhook', 'ca'], message: 'needs an https:// address in url' });
    if (type === 'chain' && chain === undefined)
      context.addIssue({
        code: 'custom',
        path: ['chain'],
        message: 'needed by core.auth_api.type = "chain", with rpc_urls, kms_contract and chain_id',
      });
    if (type === 'file' && file.path === '')
      context.addIssue({ code: 'custom', path: ['file', 'path'], message: 'needed by core.auth_api.type = "file"' });
  })
  .superRefine((raw, context) => {
    // Only a table without other mistakes can be read.
    if (raw.type !== 'chain' || raw.chain === undefined || context.issues.length > 0) return;
    for (const message of providerProblems(chainOf(raw.chain), raw))
      context.addIssue({ code: 'custom', path: ['chain', 'rpc_urls'], message });
  });

export function authApiOf(raw: z.infer<typeof authApiTable>) {
  const weak = { insecureAllowHttp: raw.insecure_allow_http, insecureAllowPublicCas: raw.insecure_allow_public_cas };
  switch (raw.type) {
    case 'webhook': {
      const { nitro_device_id: deviceId, timeout, ...settings } = raw.webhook;
      const nitroDeviceId = deviceId === 'auto' ? undefined : deviceId;
      return camelCased({
        type: 'webhook',
        ...settings,
        url: String(settings.url),
        ...weak,
        nitroDeviceId,
        timeoutMs: Math.round(timeout * 1000),
      });
    }
    case 'chain':
      return {
        type: 'chain',
        ...chainOf(raw.chain as z.infer<typeof chainTable>),
        ...weak,
        insecureAllowFewProviders: raw.insecure_allow_few_providers,
      } as const;
    case 'dev':
      return camelCased({ type: 'dev', ...raw.dev });
    case 'file':
      return camelCased({ type: 'file', ...raw.file });
  }
}
