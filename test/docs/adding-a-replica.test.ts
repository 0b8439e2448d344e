import { execFile } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { homeFolder, spawnDev } from '../support/bin/dev.ts';
import { blocksOf, examplesOf, patternOf } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'docs/guides/adding-a-replica.md';

it('the practice host follows the page, and has the same keys after a restart', async () => {
  const home = homeFolder();
  const cwd = join(home, '.dstack-fleet');
  const file = join(cwd, 'fleet.toml');
  const run = (command: string): Promise<string> =>
    new Promise((done) => execFile('sh', ['-c', `. ./env; ${command} 2>&1`], { cwd }, (_, output) => done(output)));
  const examples = blocksOf(PAGE).flatMap(examplesOf);
  const nextCommand = async (): Promise<void> => {
    const { command = '', output = '' } = examples.shift() ?? {};
    expect(await run(command)).toMatch(patternOf(output));
  };
  const dev = spawnDev(home, ['--replicas', '2']);
  const says = (text: string) => expect.poll(() => dev.lines.join('\n'), { timeout: 60_000 }).toContain(text);
  await dev.until('ready');
  const key = await run('dstack key get my-api-key --hex');
  expect(key).toMatch(/^[0-9a-f]{64}\n$/);
  await run('dstack fleet backup');

  const [port, adminPort] = [String(await sparePort()), String(await sparePort())];
  appendFileSync(file, `\n${blocksOf(PAGE)[0]?.text.replace('12004', port).replace('13004', adminPort)}`);
  // A person deploys only after the command has ended. The practice host could boot the machine before that.
  dev.process.kill('SIGSTOP');
  await nextCommand().finally(() => dev.process.kill('SIGCONT'));
  await says('kms-d has booted');
  await nextCommand();
  await says('the guest agent has its keys');
  expect(readFileSync(join(cwd, 'agent/sys-config.json'), 'utf8')).toContain(`localhost:${port}`);

  const retired = readFileSync(file, 'utf8').replace(/\[\[replica]]\nname = "kms-b"\n.*\n.*\n/, '');
  writeFileSync(file, `verison = 1\n${retired}`);
  await says('line 1: verison');
  writeFileSync(file, retired);
  await nextCommand();
  await says('kms-b is retired, and has stopped');
  const issuer = /issuer = "(.*)"/.exec(retired)?.[1];
  const discovery = await run(`curl -sS --cacert kms-ca.pem ${issuer}/.well-known/openid-configuration`);
  expect(JSON.parse(discovery)).toMatchObject({ issuer });
  expect(examples).toEqual([]);

  dev.process.kill('SIGINT');
  expect(await dev.ended).toEqual([0, null]);
  expect(await run('dstack dev --dir . -- true')).toContain('has a fleet: add --replicas');
  expect(await run('dstack dev --dir . --replicas 2 -- dstack key get my-api-key --hex')).toContain(key);
}, 240_000);
