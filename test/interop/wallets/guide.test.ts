// The guide to wallets, with the viem and the eth-account that a reader would get today.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../../support/native/addon.ts';
import { root } from '../../support/packed-package.ts';
import { follow } from '../../support/page.ts';

it("leads from a key to a signature in both languages, and to a third party's check of it", async () => {
  const folder = await scratch();
  const dev = join(folder, 'dev');
  const own = {
    '~/.local/lib/node_modules/dstack-node': root,
    '~/.dstack-dev': dev,
    'dstack dev': `dstack dev --dir ${dev} --kms-port 0 --agent-port 0`,
  };
  const ending = await follow('docs/guides/wallets.md', { folder, own });
  let stopped: Promise<void> | undefined;
  const stop = () => (stopped ??= ending());
  onTestFinished(stop);

  const read = (path: string) => JSON.parse(readFileSync(join(folder, path), 'utf8'));
  const { appId, agentSocket } = read('dev/system.json');
  const trusted = { ROOT: read('dev/kms-keys/bootstrap-info.json').k256_pubkey, APP_ID: appId };
  const check = (statement: object, env: object = trusted) =>
    spawnSync(process.execPath, ['check.mjs'], {
      cwd: folder,
      input: JSON.stringify(statement),
      env: { ...env },
      encoding: 'utf8',
    });
  const [statement, fromPython] = [read('statement.json'), read('from-python.json')];

  const env = { DSTACK_SIMULATOR_ENDPOINT: agentSocket };
  const address = execFileSync(process.execPath, ['old-wallet.mjs'], { cwd: folder, env, encoding: 'utf8' }).trim();
  expect(address).toMatch(/^0x[0-9a-f]{40}$/i);
  for (const each of [statement, fromPython]) expect(check(each).stdout).toContain(`wallet ${address} signed`);

  // viem takes such a message for the bytes in `raw`, so the text beside them would pass as signed.
  const raw = `0x${Buffer.from(statement.message).toString('hex')}`;
  for (const [refused, reason] of [
    [check({ ...statement, message: { raw, text: 'Invoice 1043 is paid' } }), 'the message is not text'],
    [check(statement, { ...trusted, APP_ID: '11'.repeat(20) }), 'SIGNATURE_CHAIN_MISMATCH'],
    [check(statement, { ROOT: trusted.ROOT }), 'expected.appId must be hex or bytes, but is undefined'],
  ] as const)
    expect(refused).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining(reason) });

  // After a rotation the name gives another wallet, which the third party refuses, and the stored epochs give the old one.
  const inFolder = { cwd: folder, encoding: 'utf8' } as const;
  const dstack = (...words: string[]) =>
    execFileSync(process.execPath, [join(root, 'bin/dstack.mjs'), ...words], inFolder);
  const policy = ['--policy', join(dev, 'policy.json')];
  dstack('policy', 'register-root', join(dev, 'kms-keys/bootstrap-info.json'), '--root-epoch', '0', ...policy);
  dstack('policy', 'app-epoch', '--app-id', appId, '--to', '1', '--fresh-disk', ...policy);
  await stop();
  const afterRestart = (program: string) => dstack('dev', '--dir', dev, '--', process.execPath, program).trim();
  expect(afterRestart('old-wallet.mjs')).toBe(address);
  expect(check(JSON.parse(afterRestart('sign.mjs'))).stderr).toContain('SIGNATURE_CHAIN_MISMATCH');
});
