// A KMS under a numbered policy, which is its own file, a served file or a database.
import { writeFileSync } from 'node:fs';
import { expect, onTestFinished } from 'vitest';
import { startPolicyService } from '../../../src/policy-service/policy-service.ts';
import { editPolicy } from '../../../src/cli/policy/edit.ts';
import { renumber } from '../../../src/cli/policy/renumber.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../development-kms.ts';
import { Replica, replicaWorkspace } from './replica.ts';

export const SETTLED = { timeout: 20_000, interval: 100 };
export const [KEPT, REVOKED] = [testApp('kept'), testApp('revoked')];

/** `dstack policy serve` in this process. It keeps its port, and ends with the test. */
export async function restartableService(first: string) {
  const port = await sparePort();
  let service = await startPolicyService({ policy: first, host: '127.0.0.1', port });
  onTestFinished(() => service.stop());
  return {
    url: service.url,
    async restart(policy: string) {
      await service.stop();
      service = await startPolicyService({ policy, host: '127.0.0.1', port });
    },
  };
}

/** Its file has revision 1, and allows both applications. */
export async function numberedKms(where: 'own file' | 'service', more = {}) {
  const workspace = replicaWorkspace();
  const file = workspace.policyFile;
  writeFileSync(file, '{}');
  const service = where === 'service' ? await restartableService(file) : null;
  const core = service === null ? {} : { auth_api: { type: 'webhook', webhook: { url: service.url } } };
  const kms = await Replica.onboarding([KEPT, REVOKED], { workspace, core: { ...core, ...more } });
  await editPolicy(file, (policy) => {
    policy.set(['kms', 'allowAnyDevice'], true);
    for (const { appId } of [KEPT, REVOKED]) policy.set([...policy.apps(hex(appId)).flat(), 'allowAnyDevice'], true);
  });
  await kms.makeKeys();
  await kms.owner.register(await kms.newest());
  await renumber({ policy: file, json: true });
  await hasSeen(kms, 1);
  return { kms, file, service };
}

export async function hasSeen(kms: Replica, number: number): Promise<void> {
  await expect.poll(() => kms.call('GetStatus'), SETTLED).toMatchObject({ policy_revision: { number } });
}

/** Whether `KEPT` and `REVOKED` get their keys. */
export function served(kms: Replica): Promise<boolean[]> {
  return Promise.all([KEPT, REVOKED].map((app) => kms.key(app).then(Boolean, () => false)));
}
