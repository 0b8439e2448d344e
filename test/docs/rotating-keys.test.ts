import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { homeFolder, spawnDev } from '../support/bin/dev.ts';
import { follow } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';

it('whoever practises the page rotates the root, moves an application and re-encrypts its file', async (context) => {
  requireProgram(context, 'jq');
  const home = homeFolder();
  const folder = join(home, '.dstack-fleet');
  const dev = spawnDev(home, ['--replicas', '2']);
  await dev.until('ready');
  const stop = await follow('docs/guides/rotating-keys.md', {
    folder,
    env: { HOME: home },
    // Other tests run at the same time.
    own: { '--replicas 3': '--replicas 3 --agent-port 0' },
    async before(command, shell) {
      await shell.run('. ./env');
      if (command.startsWith('dstack dev') && dev.process.kill('SIGINT')) await dev.ended;
    },
  });
  onTestFinished(stop);
  const converted = readFileSync(join(folder, 'data.1.enc'));
  const place = { cwd: folder, env: { ...process.env, OLD: 'a', NEW: 'b' } };
  execFileSync('openssl', ['enc', '-aes-256-cbc', '-pbkdf2', '-pass', 'env:OLD', '-out', 'other'], {
    ...place,
    input: 'x',
  });
  for (const input of ['other', 'missing'])
    expect(spawnSync('bash', ['reencrypt.sh', input, 'data.1.enc'], place).status).toBe(1);
  expect(readFileSync(join(folder, 'data.1.enc'))).toEqual(converted);
}, 400_000);
