import { z } from 'zod';
import { type ChainConfig, chainOf, chainTable } from './chain-config.js';
import { duration } from '../../lib/config/duration.js';
import { pathOrBlank } from '../../lib/config/values.js';

/** How the KMS decides on releases. */
export type AuthApiConfig =
  | {
      readonly type: 'webhook';
      readonly url: string;
      readonly calls: 'auto' | 'authorize' | 'bootAuth';
      /** Missing to follow the generation of the service. */
      readonly nitroDeviceId?: 'pcr4' | 'legacy' | undefined;
      readonly timeoutMs: number;
    }
  | ({ readonly type: 'chain' } & ChainConfig)
  | { readonly type: 'dev'; readonly gatewayAppId: string; readonly insecureAllowVendorRoots: boolean }
  | { readonly type: 'file'; readonly path: string; readonly gracePeriodSeconds: number };

/** `core.auth_api` of the KMS. */
export const authApiTable = z
  .strictObject({
    type: z.enum(['webhook', 'dev', 'file', 'chain']).default('webhook'),
    chain: chainTable.optional(),
    webhook: z
      .strictObject({
        url: z.url({ protocol: /^https?$/ }).default('http://auth-api:8000'),
        calls: z.enum(['auto', 'authorize', 'bootAuth']).default('auto'),
        nitro_device_id: z.enum(['auto', 'pcr4', 'legacy']).default('auto'),
        timeout: duration.default(10),
      })
      .prefault({}),
    dev: z
      .strictObject({
        gateway_app_id: z.string().default('any'),
        insecure_allow_vendor_roots: z.boolean().default(false),
      })
      .prefault({}),
    file: z
      .strictObject({ path: pathOrBlank.default(''), grace_period: z.number().int().min(0).max(86_400).default(600) })
      .prefault({}),
  })
  .superRefine(({ type, file, chain }, context) => {
    if (type === 'chain' && chain === undefined)
      context.addIssue({
        code: 'custom',
        path: ['chain'],
        message: 'needed by core.auth_api.type = "chain", with rpc_urls, kms_contract and chain_id',
      });
    if (type === 'file' && file.path === '')
      context.addIssue({ code: 'custom', path: ['file', 'path'], message: 'needed by core.auth_api.type = "file"' });
  });

export function authApiOf(raw: z.infer<typeof authApiTable>): AuthApiConfig {
  switch (raw.type) {
    case 'webhook':
      return {
        type: 'webhook',
        url: raw.webhook.url,
        calls: raw.webhook.calls,
        nitroDeviceId: raw.webhook.nitro_device_id === 'auto' ? undefined : raw.webhook.nitro_device_id,
        timeoutMs: Math.round(raw.webhook.timeout * 1000),
      };
    case 'chain':
      return { type: 'chain', ...chainOf(raw.chain as z.infer<typeof chainTable>) };
    case 'dev':
      return {
        type: 'dev',
        gatewayAppId: raw.dev.gateway_app_id,
        insecureAllowVendorRoots: raw.dev.insecure_allow_vendor_roots,
      };
    case 'file':
      return { type: 'file', path: raw.file.path, gracePeriodSeconds: raw.file.grace_period };
  }
}
