import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { createKmsPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { NOBODY } from '../../../src/kms/policy/webhook/webhook-generation.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { SETTLED } from '../../support/kms/numbered-policy.ts';
import { Replica } from '../../support/kms/replica.ts';

/** Another party's service with only the older calls, so that a KMS has no epochs to ask for. It allows everybody. */
async function numberingService() {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  const about = { status: 'ok', kmsContractAddr: '', gatewayAppId: '', chainId: 0, appImplementation: '' };
  const service = { number: 1, auth_api: { type: 'webhook', webhook: { url: server.url, calls: 'bootAuth' } } };
  server.respond = (_, response) => {
    const policyRevision = { number: service.number, hash: 'ab'.repeat(32) };
    response.end(JSON.stringify({ ...about, isAllowed: true, reason: '', policyRevision }));
  };
  return service;
}

it('a decision about an application waits until its revision is on record', async () => {
  const { auth_api } = await numberingService();
  const settings = JSON.parse(readFileSync(new Replica({ core: { auth_api } }).writeConfig(), 'utf8'));
  const policy = createKmsPolicy(completedConfig(settings, 'test configuration'), 'test', SILENT);
  onTestFinished(() => policy.close());
  const events: string[] = [];
  policy.seenRevision.resume(undefined, ({ number }) => delay(50).then(() => void events.push(`recorded ${number}`)));
  await policy.authorizer.authorizeApp(NOBODY, 'app_get_key');
  expect([...events, 'decided']).toEqual(['recorded 1', 'decided']);
});

it('a KMS that nobody calls records each new revision', async () => {
  const service = await numberingService();
  const kms = await Replica.bootstrap([], { auth_api: service.auth_api });
  const recorded = (): unknown =>
    Object.values(JSON.parse(readFileSync(join(kms.workspace.keys, 'served-epochs.json'), 'utf8')).policyRevisions);
  for (; service.number <= 3; service.number++)
    await expect.poll(recorded, SETTLED).toMatchObject([{ number: service.number }]);
});
