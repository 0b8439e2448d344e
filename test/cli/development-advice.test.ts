// Common mistakes in a shell of `dstack dev`. Each step that a message prints is followed as it stands.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished, vi } from 'vitest';
import { shellWord } from '../../src/cli/shell-word.ts';
import { newRoot } from '../support/cli/project.ts';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { Shell } from '../support/page.ts';
import { spawnOnTerminal } from '../support/terminal.ts';

const DSTACK = [process.execPath, join(root, 'bin/dstack.mjs')].map(shellWord).join(' ');
const RUN = 'dstack run --sealed-env .sealed-env -- printenv API_KEY';
const stepsIn = (output: string): string[] =>
  [...output.matchAll(/`((?:\.|dstack) [^`]+)`/g)].map(([, step = '']) => step);

it('leads out of each mistake', async () => {
  const home = await scratch();
  const place = { cwd: join(home, 'my app'), env: { ...process.env, HOME: home } };
  cpSync(join(root, 'examples/hello'), place.cwd, { recursive: true });
  /** In the first terminal, which stands elsewhere and has no `dstack`. */
  const start = async (command: string): Promise<() => Promise<unknown>> => {
    const dev = spawn('bash', ['-c', `${command} --kms-port 0 --agent-port 0 2>&1`], {
      ...place,
      cwd: home,
      detached: true,
    });
    const ended = once(dev, 'close');
    const stop = (): Promise<unknown> => {
      if ((dev.exitCode ?? dev.signalCode) === null) process.kill(-Number(dev.pid), 'SIGINT');
      return ended;
    };
    onTestFinished(async () => void (await stop()));
    let output = '';
    dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await vi.waitFor(() => void expect(output).toContain('\nready\n'), 100_000);
    return stop;
  };
  const shell = new Shell(spawn('bash', ['--norc'], place));
  onTestFinished(() => shell.end());
  const type = async (command = 'false', status = 0): Promise<string> => {
    const result = await shell.run(`${command} 2>&1`);
    expect(result.status, `${command}\n${result.output}`).toBe(status);
    return result.output;
  };

  // Outside its shell, and beside another configuration, nothing falls back to the development system.
  const stop = await start(`${DSTACK} dev`);
  expect(await type(`${DSTACK} kms status`, 2)).toContain('where is the KMS?');
  await type('. ~/.dstack-dev/env');
  const beside = `(cd ~ && echo 'core.cert_dir = "real"' > kms.toml && dstack kms status)`;
  expect(await type(beside, 3)).toContain('real/admin.sock');
  for (const command of ['drain', 'epochs list'])
    expect(await type(`dstack kms --config ~/kms.toml ${command}`, 3)).toContain('real/admin.sock');

  // Commands that want a KMS.
  for (const command of ['kms status', 'kms check', 'config check kms'])
    expect(await type(`dstack ${command}`)).toMatch(/^Using the KMS of dstack dev: /);
  for (const command of ['get-key "a b"', 'get-keys', 'kms', 'kms issuer', 'chain check'])
    await type(stepsIn(await type(`dstack ${command}`, 2))[0]);

  // Addresses that lead to no evidence.
  const plain = createServer((_, response) => void response.writeHead(404).end()).listen(0, '127.0.0.1');
  onTestFinished(() => void plain.close());
  await once(plain, 'listening');
  const host = `127.0.0.1:${(plain.address() as AddressInfo).port}`;
  expect(await type(`dstack verify ${host}`, 2)).toContain(`https://${host}, or http://${host} if it has no TLS`);
  expect(await type(`dstack verify https://${host}`, 3)).toContain('Write http:// in place of https://');
  const { agentUrl } = JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')) as { agentUrl: string };
  const strictly = '--expect ~/.dstack-dev/clients/expect.json --dev';
  expect(await type(`dstack verify ${agentUrl}/foo ${strictly}`, 1)).toContain(`Give ${agentUrl} without a path`);
  await type(`dstack verify ${agentUrl} ${strictly}`);
  const [getKeys] = stepsIn(await type('dstack get-keys', 2));
  expect(await type(`${getKeys} --agent ~/no.sock`, 3)).toMatch(/no socket at .*correct the path/);
  expect(await type('dstack verify ~/no.sock', 2)).toMatch(/no socket at .*correct the path/);

  // Before `dstack init`.
  expect(await type('dstack env seal example.env', 2)).toContain('my app/app-compose.json does not exist');
  expect(await type('dstack policy allow docker-compose.yaml', 2)).toContain('give the app-compose.json that');

  // A project, while the system runs without --compose.
  const steps = stepsIn(await type('dstack init')).slice(-2);
  expect(stepsIn(await type('dstack env seal example.env'))).toEqual(steps);
  expect(stepsIn(await type(RUN, 2))).toEqual(steps);
  await stop();
  await start(String(steps[0]));
  expect(stepsIn(await type('dstack init')).at(-1)).toBe(steps[1]);
  await type(steps[1]);
  expect(await type(RUN)).toBe('correct horse\n');

  // A colleague's files differ in the root that they pin.
  const system = JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')) as { kmsRoot: string };
  await type(`DSTACK_DEV_DIR=~/colleague && mkdir ~/colleague`);
  const directory = join(home, 'colleague');
  writeFileSync(join(directory, 'system.json'), JSON.stringify({ ...system, directory, kmsRoot: newRoot() }));
  await type(`dstack init --force && ${steps[1]}`);
  await type(stepsIn(await type('dstack env seal example.env', 1))[0]);
  expect(await type('dstack env seal example.env')).not.toContain('dstack dev');
  expect(await type(RUN)).toBe('correct horse\n');

  const list = await text(
    spawnOnTerminal(`${DSTACK} policy list -p ~/.dstack-dev/policy.json`, { ...place, cwd: home }).stdout,
  );
  expect(list.match(/^Application \w{40}: built into dstack dev/gm)).toHaveLength(3);
  expect(list).toMatch(/^Application \w{40}: \S+ \(.*my app\/docker-compose.yaml\)\s+composeHashes +\w{64}/m);
  expect(await type('(dstack policy list 2>/dev/null)')).toMatch(/^(\S+( \S+)?\n)+$/);

  // Nobody may take the development policy for that of production, even when there is nothing to revoke.
  expect(list).not.toContain('DEVELOPMENT');
  for (const [verb, status] of [
    ['revoke', 0],
    ['revoke', 1],
    ['allow', 0],
  ] as const)
    expect(await type(`(dstack policy ${verb} app-compose.json >/dev/null)`, status)).toMatch(
      /^Using the DEVELOPMENT policy.*\nProduction is neither read nor changed.*--policy/,
    );
}, 400_000);
