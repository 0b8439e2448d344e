import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { shellWord } from '../../../src/cli/shell-word.ts';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { clock, createWorkspace, type Workspace } from '../../support/development-kms.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';

vi.setConfig({ testTimeout: 60_000 });

async function startNewKms({ core }: Workspace): Promise<string> {
  const port = await sparePort();
  const onboard = { address: '127.0.0.1', port };
  const own = { ...core, onboard, insecure_skip_self_authorization: true, auth_api: { type: 'dev' } };
  const app = createKmsApp(parseKmsConfig({ rpc: onboard, core: own }, 'test'), { clock });
  onTestFinished(() => app.stop(500));
  await app.start();
  return `127.0.0.1:${port}`;
}

it('a new KMS is bootstrapped and finished by two commands, each of which says what comes next', async () => {
  const address = await startNewKms(createWorkspace());
  const early = await dstack(['kms', 'finish', address]);
  expect({ status: early.status, stderr: early.stderr }).toEqual({
    status: 1,
    stderr: expect.stringMatching(/bootstrap/i),
  });

  const made = await dstack(['kms', 'bootstrap', address, '--domain', 'kms.example.com', '--json']);
  expect({ status: made.status, json: JSON.parse(made.stdout.toString()) }).toMatchObject({
    status: 0,
    json: {
      publicKey: expect.stringMatching(/^0[23][0-9a-f]{64}$/),
      measurement: expect.stringMatching(/^[0-9a-f]{64}$/),
    },
  });
  const again = await dstack(['kms', 'bootstrap', address]);
  expect({ status: again.status, stderr: again.stderr }).toEqual({
    status: 1,
    stderr: expect.stringContaining('already'),
  });

  const finished = await dstack(['kms', 'finish', address]);
  expect({ status: finished.status, says: finished.stdout.toString() }).toEqual({
    status: 0,
    says: `The KMS serves https://${address}.\n`,
  });
  const late = await dstack(['kms', 'bootstrap', address]);
  expect({ status: late.status, stderr: late.stderr }).toEqual({
    status: 1,
    stderr: expect.stringContaining('onboarding is over'),
  });
  expect((await dstack(['kms', 'bootstrap', '127.0.0.1:1'])).status).toBe(3);
});

it('config check says whether a service would start, and names the mistakes', async () => {
  const { directory, core } = createWorkspace();
  const file = join(directory, 'kms.json');
  const check = async (content: object): Promise<readonly [number | null, string]> => {
    writeFileSync(file, JSON.stringify(content));
    const { status, stdout, stderr } = await dstack(['config', 'check', 'kms', file]);
    return [status, stdout.toString() + stderr.replaceAll(/^weak choices: .*\n/gm, '')];
  };
  expect(await check({ core })).toEqual([
    0,
    [
      `OK  ${file}`,
      `warning: the key directory ${join(directory, 'keys')} does not exist: the KMS will make new root keys, or wait for an operator`,
      `not checked: policy, collateral and evidence; \`dstack kms check --config ${shellWord(file)}\` tries them\n`,
    ].join('\n'),
  ]);
  expect(await check({ core: { ...core, cert_dri: '/' }, rpc: { port: 'x' } })).toEqual([
    1,
    expect.stringMatching(/cert_dri.*port|port.*cert_dri/),
  ]);
  expect((await dstack(['config', 'check', 'kms', '/nowhere'])).status).toBe(2);
});
