import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { NOBODY } from '../../../../src/kms/policy/webhook/webhook-generation.ts';
import { createWebhookPolicy } from '../../../../src/kms/policy/webhook/webhook-policy.ts';
import { serving, withApp } from '../../../support/served-policy.ts';

const ON_SNP: BootInfo = { ...NOBODY, teeVariant: 'dstack-amd-sev-snp' };
const policyAt = (url: string) => createWebhookPolicy({ url, version: '0.8.0', calls: 'authorize' });

it('the service leaves the default to the KMS, and adds nothing to what an older KMS reads strictly', async () => {
  const { ask, url } = await serving(withApp({}));
  const answer = JSON.parse((await ask('/file/app', ON_SNP, '0.7.0')).slice(4));
  expect(answer.namesPlatforms).toBe(false);
  expect(Object.keys(answer.allowed)).toEqual(['gatewayAppId', 'policyVersion', 'epochs']);

  const policy = policyAt(url);
  const refusal = (await policy.authorizeApp(ON_SNP, 'app_get_key').catch((error: unknown) => error)) as Error;
  expect(refusal).toMatchObject({ code: 'NOT_REGISTERED', message: expect.stringContaining('one without platforms') });
  expect(policy.advise('app', ON_SNP, refusal)).toEqual({ reasons: [refusal], changes: [], allowsImage: false });
  await expect(policy.authorizeApp({ ...ON_SNP, appId: 'ab'.repeat(20) }, 'app_get_key')).rejects.toThrow(
    'app not registered',
  );
  const named = policyAt((await serving(withApp({ platforms: ['sev-snp'] }))).url);
  expect(await named.authorizeApp(ON_SNP, 'app_get_key')).toHaveProperty('policyVersion');
});

it('under a service that does not tell, only the default platforms and KMSs are allowed', async () => {
  const answer = { policyFileCalls: 1, allowed: { gatewayAppId: '', policyVersion: 'ab'.repeat(32) } };
  const server = createServer((_request, response) => response.end(JSON.stringify(answer)));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  const policy = policyAt(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  await expect(policy.authorizeApp(ON_SNP, 'app_get_key')).rejects.toMatchObject({
    code: 'NOT_REGISTERED',
    message: expect.stringContaining('needs dstack-node 0.8'),
  });
  expect(await policy.authorizeApp(NOBODY, 'app_get_key')).toEqual(answer.allowed);
  expect(await policy.authorizeKms(ON_SNP, 'kms_import_keys')).toEqual(answer.allowed);
});

it("an entry's waiver of the proof reaches the KMS", async () => {
  const waiver = { insecureKeysWithoutProof: true };
  const policy = policyAt((await serving(withApp(waiver))).url);
  expect(await policy.authorizeApp(NOBODY, 'app_get_key')).toMatchObject(waiver);
});
