import { z } from 'zod';
import { chainOf, chainTable } from './chain-config.js';
import { pinnedCas } from './pinned-cas.js';
import { duration } from '../../lib/config/duration.js';
import { camelCased, pathOrBlank } from '../../lib/config/values.js';

export type AuthApiConfig = ReturnType<typeof authApiOf>;

/** `core.auth_api`: how the KMS decides on releases. */
export const authApiTable = z
  .strictObject({
    type: z.enum(['webhook', 'dev', 'file', 'chain']).default('webhook'),
    chain: chainTable.optional(),
    webhook: z
      .strictObject({
        url: z.url({ protocol: /^https?$/ }).default('http://auth-api:8000'),
        ca: pinnedCas.optional(),
        calls: z.enum(['auto', 'authorize', 'bootAuth']).default('auto'),
        /** `auto` follows the generation of the service. */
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
  .superRefine(({ type, file, chain, webhook }, context) => {
    if (type === 'webhook' && webhook.ca !== undefined && !/^\s*https:/i.test(webhook.url))
      context.addIssue({ code: 'custom', path: ['webhook', 'ca'], message: 'needs an https:// address in url' });
    if (type === 'chain' && chain === undefined)
      context.addIssue({
        code: 'custom',
        path: ['chain'],
        message: 'needed by core.auth_api.type = "chain", with rpc_urls, kms_contract and chain_id',
      });
    if (type === 'file' && file.path === '')
      context.addIssue({ code: 'custom', path: ['file', 'path'], message: 'needed by core.auth_api.type = "file"' });
  });

export function authApiOf(raw: z.infer<typeof authApiTable>) {
  switch (raw.type) {
    case 'webhook': {
      const { nitro_device_id: deviceId, timeout, ...settings } = raw.webhook;
      const nitroDeviceId = deviceId === 'auto' ? undefined : deviceId;
      return camelCased({ type: 'webhook', ...settings, nitroDeviceId, timeoutMs: Math.round(timeout * 1000) });
    }
    case 'chain':
      return { type: 'chain', ...chainOf(raw.chain as z.infer<typeof chainTable>) } as const;
    case 'dev':
      return camelCased({ type: 'dev', ...raw.dev });
    case 'file': {
      const { grace_period: gracePeriodSeconds, ...settings } = raw.file;
      return camelCased({ type: 'file', ...settings, gracePeriodSeconds });
    }
  }
}
