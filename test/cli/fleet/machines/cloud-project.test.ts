import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { updateCloudProject, withDeployment } from '../../../../src/cli/fleet/folder/cloud-project.ts';
import type { Machine } from '../../../../src/cli/fleet/folder/machines.ts';
import { scratch } from '../../../support/native/addon.ts';

it('keeps the API keys of a deployment below secrets/, out of git, and only while it runs', async () => {
  const directory = await scratch();
  const folder = join(directory, 'machines/kms-1');
  mkdirSync(folder, { recursive: true });
  for (const name of ['app.json', 'app-compose.json']) writeFileSync(join(folder, name), '{}');
  const withKeys = (): string[] => globSync('**/.user-config', { cwd: directory });
  const deployment = withDeployment({ directory }, { name: 'kms-1', folder } as Machine, { A_KEY: 'a' }, async () => {
    expect(withKeys()).toEqual(['secrets/deploying/kms-1/.user-config']);
    expect(readFileSync(join(directory, 'secrets/.gitignore'), 'utf8')).toBe('*\n');
    throw new Error('no capacity');
  });
  await expect(deployment).rejects.toThrow('no capacity');
  expect(withKeys()).toEqual([]);
});

it("gives an existing version the file's zone and no .env, and keeps the operator's other values", async () => {
  const folder = await scratch();
  const path = join(folder, 'app.json');
  writeFileSync(path, JSON.stringify({ instance_id_seed: 'ab', gcp_config: { zone: 'us-central1-a', data_size: 50 } }));
  expect(await updateCloudProject(folder, null)).toBeNull();
  expect(await updateCloudProject(folder, 'us-central1-b')).toBe('us-central1-a');
  expect(JSON.parse(readFileSync(path, 'utf8'))).toEqual({
    instance_id_seed: 'ab',
    env_file: expect.not.stringMatching(/^(\.env)?$/),
    gcp_config: { zone: 'us-central1-b', data_size: 50 },
  });
});
