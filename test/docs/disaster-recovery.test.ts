import { copyFileSync, globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { homeFolder, spawnDev } from '../support/bin/dev.ts';
import { follow } from '../support/page.ts';
import { dstack } from '../support/bin/run-dstack.ts';

it('whoever practises the page loses one replica and then all, and the application keeps its key', async () => {
  const home = homeFolder();
  const folder = join(home, '.dstack-fleet');
  const json = (name: string) => JSON.parse(readFileSync(join(folder, name), 'utf8'));
  const key = async (): Promise<string> =>
    String((await dstack(['key', 'get', 'data', '--hex', '--endpoint', json('system.json').agentSocket])).stdout);
  let dev = spawnDev(home, ['--replicas', '2']);
  const says = (text: string) => expect.poll(() => dev.lines.join('\n'), { timeout: 120_000 }).toContain(text);
  await dev.until('ready');
  const firstKey = await key();
  expect(firstKey).toMatch(/^[0-9a-f]{64}\n$/);
  process.kill(Number(/kms-a has booted .* as process (\d+)/.exec(dev.lines.join('\n'))?.[1]), 'SIGKILL');
  await says('To boot it');

  const lostDisks = [['kms-a'], ['kms-a', 'kms-b']];
  const deployAgain = async (command: string): Promise<void> => {
    const lost = command === 'dstack fleet apply' ? lostDisks.shift() : undefined;
    if (lost === undefined) return;
    copyFileSync(String(globSync(join(folder, 'backups/*/backup.json'))[0]), join(folder, 'backup.json'));
    dev.process.kill('SIGINT');
    await dev.ended;
    for (const name of lost) rmSync(join(folder, 'disks', name), { recursive: true });
    dev = spawnDev(home, ['--replicas', '2']);
    for (const name of ['kms-a', 'kms-b']) await says(`${name} has booted`);
  };
  const { url, measurement } = json('machines/kms-b/machine.json');
  const stop = await follow('docs/guides/disaster-recovery.md', {
    folder,
    env: { HOME: home, NEW_KMS: new URL(url).host, ROOT: json('roots/0.json').k256_pubkey, MR: measurement },
    own: {
      '--identity ': '--collateral collateral.json --root tdx-root.pem --identity holders/',
    },
    before: deployAgain,
  });
  onTestFinished(stop);
  await expect.poll(key, { timeout: 120_000, interval: 1000 }).toBe(firstKey);
  dev.process.kill('SIGINT');
  await dev.ended;
}, 400_000);
