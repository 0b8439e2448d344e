import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { homeFolder, spawnDev } from '../support/bin/dev.ts';
import { blocksOf, follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'docs/guides/after-a-leak.md';

it('whoever practises the page has a new root on new machines', async () => {
  const home = homeFolder();
  const folder = join(home, '.dstack-fleet');
  const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
  const dev = spawnDev(home, ['--replicas', '2']);
  await dev.until('ready');
  let tables = String(blocksOf(PAGE)[0]?.text);
  for (const port of tables.match(/\d{5}/g) ?? []) tables = tables.replace(`${port}"`, `${await sparePort()}"`);
  writeFileSync(join(folder, 'fleet.toml'), read('fleet.toml').replace(/\[\[replica[^]*/, tables));
  let commands = 0;
  const before = async (): Promise<void> => {
    if (commands++ === 1)
      await expect
        .poll(() => dev.lines.filter((line) => /kms-[xy] has booted/.test(line)), { timeout: 60_000 })
        .toHaveLength(2);
  };
  onTestFinished(
    await follow(PAGE, { folder, env: { HOME: home, APP: JSON.parse(read('system.json')).appId }, before }),
  );
  expect(JSON.parse(read('policy.json'))).toMatchObject({ currentRootEpoch: 1, kms: { mrAggregated: { length: 2 } } });
  dev.process.kill('SIGINT');
  await dev.ended;
}, 400_000);
