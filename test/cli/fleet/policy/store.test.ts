// Changes of many applications in a policy file. No KMS runs, so the replicas are taken to follow the file.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import type { Edit } from '../../../../src/cli/fleet/policy/change.ts';
import { storePolicy } from '../../../../src/cli/fleet/policy/store.ts';
import * as demand from '../../../../src/cli/fleet/state/demand.ts';
import type { FleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';
import { scratch } from '../../../support/native/addon.ts';

function enclave(app: number, image: number): Edit {
  const [appId, composeHash] = [String(app).padStart(40, '0'), String(image).padStart(64, '0')];
  const facts = { composeHash, osImages: [composeHash], platforms: ['nitro'] as const, gcpProjects: null };
  return { kind: 'allow-version', name: `app-${app}`, appId, after: 0, rootEpoch: 0, ...facts };
}

async function start() {
  vi.spyOn(demand, 'demandPolicyInForce').mockResolvedValue({} as never);
  const directory = await scratch();
  const path = join(directory, 'policy.json');
  writeFileSync(path, '{}\n');
  const policy = storePolicy({ fleet: { directory } as FleetFile, without: [], say: () => {} }, path);
  return { path, propose: (edits: readonly Edit[]) => policy.propose({ code: 'ALLOW_VERSIONS', subject: '', edits }) };
}

it('refuses a change in which two enclaves share an image, and writes none of it', async () => {
  const { path, propose } = await start();
  await expect(propose([enclave(1, 1), enclave(2, 1), enclave(3, 3)])).rejects.toThrow('the same enclave image');
  expect(readFileSync(path, 'utf8')).toBe('{}\n');
});

it('reads the whole policy no more often for forty versions than for two', async () => {
  const understand = vi.spyOn(POLICY_FORMAT, 'understand');
  onTestFinished(() => understand.mockRestore());
  const readingsFor = async (length: number): Promise<number> => {
    understand.mockClear();
    await (await start()).propose(Array.from({ length }, (_, number) => enclave(number, number)));
    return understand.mock.calls.length;
  };
  expect(await readingsFor(40)).toBe(await readingsFor(2));
});
