import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { request } from 'undici';
import { onTestFinished } from 'vitest';
import { type PolicyServiceOptions, startPolicyService } from '../../src/policy-service/policy-service.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { scratch } from './native/addon.ts';

/** A policy that allows the machine `NOBODY`. */
export const withApp = (entry: object, general = {}): object => ({
  osImages: [NOBODY.osImageHash],
  rootEpochs: [{ caPubkey: 'aa', k256Pubkey: 'bb' }],
  apps: { [NOBODY.appId]: { composeHashes: [NOBODY.composeHash], allowAnyDevice: true, ...entry } },
  ...general,
});

/** Starts `dstack policy serve` in this process, until the test ends. `ask` gives the status and the body. */
export async function serving(json: object | string, options: Partial<PolicyServiceOptions> = {}) {
  const { policy = join(await scratch(), 'policy.json') } = options;
  writeFileSync(policy, typeof json === 'string' ? json : JSON.stringify(json));
  const service = await startPolicyService({ policy, host: '127.0.0.1', port: 0, ...options });
  onTestFinished(() => service.stop());
  const ask = async (path: string, body?: unknown, version = '0.6.4') => {
    const post = body === undefined ? {} : ({ method: 'POST', body: JSON.stringify(body) } as const);
    const response = await request(service.url + path, { ...post, headers: { 'user-agent': `dstack-kms/${version}` } });
    return `${response.statusCode} ${await response.body.text()}`;
  };
  return { policy, url: service.url, ask, service };
}
