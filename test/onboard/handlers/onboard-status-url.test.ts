import { writeFileSync } from 'node:fs';
import { afterEach, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { clock, configOf, createWorkspace } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';

let kms: KmsApp | null = null;
afterEach(() => kms?.stop(500));

interface Status {
  readonly machine: Readonly<Record<string, string>> | null;
  readonly registration: { readonly state: string; readonly reason: string };
  readonly keys: Readonly<Record<string, string>> | null;
}

it('tells how far onboarding is, whatever the policy answers, and keeps the answer of Bootstrap', async () => {
  const workspace = createWorkspace();
  kms = createKmsApp(configOf(workspace), { clock });
  await kms.start();
  const url = `http://127.0.0.1:${portOf(kms)}`;
  const status = async (): Promise<Status> => (await (await fetch(`${url}/status.json`)).json()) as Status;

  const first = await status();
  expect(first.registration).toEqual({ state: 'undecided', reason: expect.stringContaining(workspace.policyFile) });
  writeFileSync(workspace.policyFile, '{}');
  expect((await status()).registration).toEqual({ state: 'denied', reason: 'OS image is not allowed' });
  const { os_image_hash, mr_aggregated } = first.machine ?? {};
  writeFileSync(
    workspace.policyFile,
    JSON.stringify({ osImages: [os_image_hash], kms: { mrAggregated: [mr_aggregated], allowAnyDevice: true } }),
  );
  expect(await status()).toMatchObject({ registration: { state: 'allowed', reason: '' }, keys: null });

  const answer = await fetch(`${url}/prpc/Onboard.Bootstrap?json`, { method: 'POST', body: '{"domain":"localhost"}' });
  const made = (await answer.json()) as Readonly<Record<string, string>>;
  expect((await status()).keys).toEqual({
    domain: 'localhost',
    k256_pubkey: made['k256_pubkey'],
    measurement: mr_aggregated,
    ca_fingerprint: expect.stringMatching(/^[0-9a-f]{64}$/),
    ca_pubkey: made['ca_pubkey'],
    attestation: made['attestation'],
  });
});

it('does not ask the policy where the KMS is configured not to', async () => {
  kms = createKmsApp(configOf(createWorkspace(), { insecure_skip_self_authorization: true }), { clock });
  await kms.start();
  const answer = await fetch(`http://127.0.0.1:${portOf(kms)}/status.json`);
  expect(await answer.json()).toMatchObject({ registration: { state: 'not asked', reason: '' } });
});
