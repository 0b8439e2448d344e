import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { startKms } from '../support/bin/kms.ts';
import { startService } from '../support/bin/service.ts';

function change(file: string, edit: (document: Record<string, Record<string, unknown>>) => void): void {
  const document = JSON.parse(readFileSync(file, 'utf8')) as Record<string, Record<string, unknown>>;
  edit(document);
  writeFileSync(file, JSON.stringify(document));
}

test('SIGHUP makes an agent read its configuration again: one that would not start changes nothing, else what can change does', async () => {
  const directory = agentDirectory();
  const { status } = agentClient(directory);
  const file = directory.configFile();
  const agent = startService(['agent', '-c', file]);
  const reload = (settings: Readonly<Record<string, unknown>>): void => {
    change(file, (document) => Object.assign(document['default'] ?? {}, settings));
    agent.child.kill('SIGHUP');
  };
  await agent.logged('serving');

  reload({ log_level: 'silent', log_levle: 'info' });
  expect(await agent.logged('nothing was changed')).toMatchObject({
    level: 50,
    error: expect.stringContaining('log_levle'),
  });
  reload({ log_level: 'no such level', log_levle: undefined });
  await expect.poll(agent.log, { timeout: 50_000 }).toContain('log_level: must be one of');
  expect(await status('/Version')).toBe(200);

  reload({ log_level: 'debug', ident: 'another name' });
  expect(await agent.logged('configuration read again')).toMatchObject({
    files: [file],
    changed: ['default.log_level'],
    needRestart: ['default.ident'],
  });
  expect(agent.log()).not.toContain('another name');
  reload({ log_level: 'error' });
  // The log level changes while calls arrive: from then on they are no longer logged.
  const isQuiet = async (): Promise<boolean> => {
    const before = agent.log().length;
    expect(await status('/Version')).toBe(200);
    expect(await status('/Version')).toBe(200);
    return agent.log().length === before;
  };
  await expect.poll(isQuiet, { timeout: 50_000 }).toBe(true);
});

test('SIGHUP ends no KMS, which then says what is wrong with its policy file', async () => {
  const kms = await startKms({}, { type: 'file' });
  writeFileSync(kms.workspace.policyFile, 'half a fi');
  kms.child.kill('SIGHUP');
  await kms.logged('configuration read again');
  await expect.poll(kms.log, { timeout: 50_000 }).toMatch(/policy.json is not valid JSON/);
  expect((await kms.client.get('/health')).status).toBe(200);
});

test('SIGTERM ends a KMS that waits for its key directory at once', async () => {
  const { configFile } = await startKms();
  const waiting = startService(['kms', '-c', configFile]);
  await waiting.logged('is in use by');
  waiting.child.kill('SIGTERM');
  // It would wait 15 seconds for the directory.
  expect(await Promise.race([waiting.ended, delay(10_000, 'still waiting', { ref: false })])).toBe(130);
});

test('SIGTERM stops a service also when it arrives at the very end of the start', () => {
  const program = `
    import { serve } from "${new URL('../../dist/src/daemon/serve.js', import.meta.url).href}";
    setTimeout(() => process.exit(1), 10_000);
    await serve(
      { errors: { serving() {} }, manager: { notify() {} } },
      {
        start: async () => void process.kill(process.pid, 'SIGTERM'),
        stop: async () => console.log('stopped'),
      },
    );
    process.exit();`;
  const run = (): string =>
    execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' });
  expect(run()).toBe('stopped\n');
});
