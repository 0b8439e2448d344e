import { execSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { dstack } from '../support/bin/run-dstack.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf, examplesOf, follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'docs/guides/policy-service.md';

it('the service allows and denies an application, limits tokens, and takes a renewed certificate', async () => {
  const folder = await scratch();
  const at = (name: string): string => join(folder, name);
  const port = String(await sparePort());
  onTestFinished(await follow(PAGE, { folder, from: 'Try it on a laptop', own: { '8443': port } }));

  const { appId } = JSON.parse(readFileSync(at('system.json'), 'utf8')) as { appId: string };
  await editPolicy(at('policy.json'), (policy) => policy.set(['apps', appId, 'tokenAudiences'], ['vault']));
  const token = (audience: string) => dstack(['token', '--audience', audience, '--endpoint', at('agent/dstack.sock')]);
  expect(await token('vault')).toMatchObject({ status: 0, stderr: '' });
  expect((await token('other')).stderr).toContain('tokenAudiences');

  await dstack(['policy', 'revoke', at('agent/app-compose.json'), '--policy', at('policy.json')]);
  expect((await token('third')).stderr).toContain('compose hash not allowed');
  const refused = await dstack(['kms', 'refused', '--admin', `unix:${at('kms-keys/admin.sock')}`]);
  expect(String(refused.stdout)).toContain(`in apps.${appId}:`);

  const [, certificate] = blocksOf(PAGE, 'Try it on a laptop').flatMap(examplesOf);
  execSync(certificate?.command ?? '', { cwd: folder, stdio: 'ignore' });
  const dispatcher = new Agent({ connect: { ca: readFileSync(at('policy.crt')) } });
  onTestFinished(() => dispatcher.close());
  const health = async () => (await request(`https://127.0.0.1:${port}/health`, { dispatcher })).body.json();
  await expect.poll(health, { timeout: 60_000, interval: 250 }).toMatchObject({ status: 'ok' });
}, 300_000);
