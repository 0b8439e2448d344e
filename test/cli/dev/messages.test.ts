import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freePort } from '../../../src/cli/dev/free-port.ts';
import { commandsOf, homeFolder, paste, spawnDev, startDev } from '../../support/bin/dev.ts';
import { serve } from '../../support/chromium.ts';

test.each([
  ['/clone/scripts/start.mjs', ['--onboard'], '`npm start -- --onboard --kms-port 0 --agent-port 0`'],
  ['/bin/dstack', ['--kms-port', '1', '--dir', 'a b'], "`dstack dev --dir 'a b' --kms-port 0 --agent-port 0`"],
  ['/bin/dstack', ['--', 'login', 'secret'], /take free ports with --kms-port 0 --agent-port 0$/],
])('for a taken port, %s %j is told its own command', async (script, options, advice) => {
  const [{ origin, close }, { argv }] = [await serve({}), process];
  onTestFinished(() => {
    process.argv = argv;
    close();
  });
  process.argv = ['node', script, 'dev', ...options];
  await expect(freePort(Number(new URL(origin).port))).rejects.toThrow(advice);
});

test.each([[[]], [['example.env']]])(
  'the steps of --compose work as printed beside %j',
  { timeout: 180_000 },
  async (more) => {
    const home = homeFolder();
    const project = join(home, 'project');
    mkdirSync(project);
    for (const name of ['docker-compose.yaml', ...more])
      copyFileSync(join('examples/hello', name), join(project, name));
    const dev = spawnDev(home, ['--compose', join(project, 'docker-compose.yaml')]);
    await dev.until('ready');
    const steps = commandsOf(dev.lines.slice(dev.lines.findIndex((line) => line.startsWith('In a second terminal'))));
    expect(steps.filter((step) => step.includes('env seal'))).toHaveLength(more.length);
    expect(paste(home, ['cd ../project', ...steps])).toContainEqual(expect.stringMatching(/^[0-9a-f]{64}\n$/));
  },
);

test('a policy that refuses the application is named, with a step that works', { timeout: 180_000 }, async () => {
  const home = homeFolder();
  const first = await startDev(home);
  first.process.kill();
  await first.ended;
  const policy = join(home, '.dstack-dev/policy.json');
  writeFileSync(policy, JSON.stringify({ ...JSON.parse(readFileSync(policy, 'utf8')), apps: {} }));
  await expect(startDev(home)).rejects.toThrow(/app not registered.*\/.dstack-dev\/policy.json, or delete that file/s);
  rmSync(policy);
  await startDev(home);
});

test('an interrupted --once has not passed', { timeout: 180_000 }, async () => {
  const dev = spawnDev(homeFolder(), ['--once']);
  await dev.until('starting the KMS …');
  dev.process.kill('SIGINT');
  expect(await dev.ended).toEqual([130, null]);
});

test('two starts get no free port twice, and none that the kernel hands out', () => {
  const module = new URL('../../../dist/src/cli/dev/free-port.js', import.meta.url);
  const take = `const { freePort } = await import('${module.href}'); for (let n = 0; n < 400; n++) console.log(String(await freePort(0)));`;
  const inChild = `child_process.execFileSync(process.execPath, ['-e', process.argv[1]], { stdio: 'inherit' })`;
  const ports = execFileSync(process.execPath, ['-e', take + inChild, take], { encoding: 'utf8' })
    .trim()
    .split('\n');
  expect(new Set(ports).size).toBe(800);
  expect(Math.max(...ports.map(Number))).toBeLessThan(32_768);
});
