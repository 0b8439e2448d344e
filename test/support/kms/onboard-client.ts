import { writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { IMAGE, type TestApp, type Workspace } from '../development-kms.ts';
import { portOf } from '../recorded-kms.ts';

/** Calls Onboard over plain HTTP. */
export const post = async (
  port: number,
  method: string,
  message: unknown,
): Promise<{ status: number; body: Record<string, unknown> }> => {
  const answer = await fetch(`http://127.0.0.1:${port}/prpc/Onboard.${method}?json`, {
    method: 'POST',
    body: JSON.stringify(message),
  });
  return { status: answer.status, body: (await answer.json()) as Record<string, unknown> };
};

/** Registers the KMS, with the values it shows, and applications. */
export async function register(
  port: number,
  { policyFile }: Workspace,
  apps: readonly TestApp[],
  rules: object = {},
): Promise<Record<string, unknown>> {
  const { body } = await post(port, 'GetAttestationInfo', {});
  const policy = {
    gatewayAppId: 'any',
    osImages: [body['os_image_hash'], IMAGE.toString('hex')],
    kms: { mrAggregated: [body['mr_aggregated']], allowAnyDevice: true },
    apps: Object.fromEntries(
      apps.map(({ appId, composeHash }) => [
        `0x${appId.toString('hex').toUpperCase()}`,
        { composeHashes: [composeHash.toString('hex')], allowAnyDevice: true, ...rules },
      ]),
    ),
  };
  writeFileSync(policyFile, JSON.stringify(policy));
  return body;
}

/** Waits until the KMS is in its second life. @returns its port */
export async function serving(app: KmsApp): Promise<number> {
  const deadline = Date.now() + 10_000;
  while (app.life !== 'serving' && Date.now() < deadline) await new Promise((resolve) => setTimeout(resolve, 10));
  expect(app.life).toBe('serving');
  return portOf(app);
}
