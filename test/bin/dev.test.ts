import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { decodeJwt } from 'jose';
import { expect, test, vi } from 'vitest';
import { agentClient } from '../support/bin/agent.ts';
import { commandsOf, homeFolder, paste, startDev } from '../support/bin/dev.ts';
import { OTHER_APPS } from '../../src/cli/dev/clients.ts';
import { DSTACK } from '../support/bin/command.ts';

vi.setConfig({ testTimeout: 120_000 });

/** Of the 25 lines a newcomer gets, npm writes four, and the set-up of a fresh checkout two. */
const LINES = 19;

const jsonKey = (answer = ''): unknown => (JSON.parse(answer) as { readonly key: unknown }).key;

test('dstack dev prints a page of commands that work as pasted, and has the same keys at the next start', async () => {
  const home = homeFolder();
  const first = await startDev(home);
  expect(first.lines.length).toBeLessThanOrEqual(LINES);
  expect(first.lines.filter((line) => line.startsWith('{'))).toEqual([]);

  const commands = commandsOf(first.lines);
  const [byCurl, , , info, verdict, fromKms] = paste(home, commands);
  const key = jsonKey(byCurl);
  expect(key).toMatch(/^[0-9a-f]{64}$/);
  expect(info).toContain('development-app');
  expect(verdict).toMatch(/^SIMULATED/);
  expect(jsonKey(fromKms)).toBe(key);
  expect(first.lines.filter((line) => line.length > 120)).toEqual([]);

  const clients = ['anonymous', 'unlisted', 'declared', 'no-collateral'];
  const refusals = paste(
    home,
    clients.map((name) => String(commands.at(-1)).replace('app.curl', `${name}.curl`)),
  );
  expect(refusals.map((answer) => (JSON.parse(answer) as { code: string }).code)).toEqual([
    'UNAUTHORIZED',
    'MEASUREMENT_NOT_FOUND',
    'KEY_NOT_FOUND',
    'INTERNAL_ERROR',
  ]);
  expect(jsonKey(paste(home, commands.slice(-1))[0])).toBe(key);

  first.process.kill('SIGINT');
  expect(await first.ended).toEqual([0, null]);
  const second = await startDev(home);
  expect(second.lines.length).toBeLessThan(first.lines.length);
  expect(jsonKey(paste(home, commandsOf(second.lines).slice(0, 1))[0])).toBe(key);

  second.process.kill('SIGINT');
  await second.ended;
  const compose = join(home, '.dstack-dev/agent/app-compose.json');
  writeFileSync(compose, readFileSync(compose, 'utf8').replace('development-app', 'edited-app'));
  const third = await startDev(home);
  expect(third.lines).toContainEqual(expect.stringContaining('Keeping your edits to agent/app-compose.json.'));
  const [sameKey, , , editedInfo, editedVerdict] = paste(home, commandsOf(third.lines));
  expect(jsonKey(sameKey)).toBe(key);
  expect(editedInfo).toContain('edited-app');
  expect(editedVerdict).toMatch(/^SIMULATED/);
});

test('the link that it offers makes the usual path of the socket work', async ({ skip }) => {
  const isMissing = spawnSync('unshare', ['-rm', 'true']).status !== 0;
  skip(isMissing && process.env['REQUIRE_DEVICES'] !== '1', 'needs a mount namespace');
  const home = homeFolder();
  const { lines } = await startDev(home);
  const [link] = lines.flatMap((line) => /ln -s .*/.exec(line) ?? []);
  const getKey = `curl -sS --unix-socket /var/run/dstack.sock http://localhost/GetKey -d '{"path":"my-api-key"}'`;
  // The link is made in an empty /var/run that only this shell has.
  const script = `mount -t tmpfs tmpfs /var/run && ${link} && ${getKey}`;
  const shell = spawnSync('unshare', ['-rm', 'sh', '-c', script], {
    env: { ...process.env, HOME: home },
    encoding: 'utf8',
  });
  expect(shell).toMatchObject({ status: 0 });
  expect(jsonKey(shell.stdout)).toBe(jsonKey(paste(home, commandsOf(lines).slice(0, 1))[0]));
});

test('an application gets a certificate for localhost that OpenSSL accepts', async () => {
  const home = homeFolder();
  await startDev(home);
  const request = JSON.stringify({
    subject: 'localhost',
    alt_names: ['localhost', '127.0.0.1'],
    usage_server_auth: true,
  });
  const [answer = ''] = paste(home, [
    `curl --unix-socket ~/.dstack-dev/agent/dstack.sock localhost/GetTlsKey -d '${request}'`,
  ]);
  const { certificate_chain: chain } = JSON.parse(answer) as { certificate_chain: string[] };
  writeFileSync(join(home, 'chain.pem'), chain.join('\n'));
  const verify = 'openssl verify -verify_hostname localhost -CAfile ~/.dstack-dev/clients/kms-ca.pem';
  expect(paste(home, [`${verify} -untrusted ~/chain.pem ~/chain.pem`])[0]).toContain('OK');
});

test('an application gets a token of the KMS, whose issuer follows its port', async () => {
  const home = homeFolder();
  for (let run = 0; run < 2; run++) {
    const system = await startDev(home);
    const { kmsUrl } = JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')) as { kmsUrl: string };
    const [, token = '', discovery = ''] = paste(home, [
      '. ~/.dstack-dev/env',
      'printf %s "$(dstack token --audience vault)"',
      `curl --cacert ~/.dstack-dev/clients/kms-ca.pem ${kmsUrl}/.well-known/openid-configuration`,
    ]);
    expect(decodeJwt(token)).toMatchObject({ iss: kmsUrl, aud: ['vault'] });
    expect(JSON.parse(discovery)).toMatchObject({ issuer: kmsUrl });
    system.process.kill('SIGINT');
    await system.ended;
  }
});

test('--once prints its checks, and the logs of the services only when it fails', () => {
  const cwd = homeFolder();
  writeFileSync(join(cwd, 'kms.toml'), 'not the business of the development KMS');
  const once = (): unknown =>
    spawnSync(process.execPath, [DSTACK, 'dev', '--once', '--dir', 'dev'], { cwd, encoding: 'utf8' });
  expect(once()).toMatchObject({ status: 0, stdout: expect.stringMatching(/^ok {2}/m), stderr: '' });
  writeFileSync(join(cwd, 'dev/kms.toml'), '[misspelt]\n', { flag: 'a' });
  expect(once()).toMatchObject({ status: 1, stderr: expect.stringContaining('misspelt') });
});

test('only its user can read the secrets of a development system', async () => {
  const home = homeFolder();
  await startDev(home);
  const folder = join(home, '.dstack-dev');
  const open = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\.key$|^seed$|^dstack-dev\.json$|^dstack\.toml$|\.log$/.test(entry.name))
    .filter((entry) => (statSync(join(entry.parentPath, entry.name)).mode & 0o077) !== 0);
  expect(open.map(({ name }) => name)).toEqual([]);
  expect(statSync(folder).mode & 0o077).toBe(0);
});

test('a second system in the same folder is refused, and no end of the first leaves a process behind', async () => {
  const home = homeFolder();
  const { status } = agentClient({ dstackSock: join(home, '.dstack-dev', 'agent', 'dstack.sock') });
  for (const signal of ['SIGHUP', 'SIGKILL'] as const) {
    const system = await startDev(home);
    // Whoever reads the output may leave.
    system.process.stdout?.destroy();
    await expect(startDev(home)).rejects.toThrow('already running in ~/.dstack-dev');
    expect(await status('/Version')).toBe(200);
    system.process.kill(signal);
    expect(await system.ended).toEqual(signal === 'SIGHUP' ? [0, null] : [null, signal]);
    await expect.poll(() => status('/Version'), { timeout: 20_000 }).toBe(0);
  }
});

test('a client counts as a running machine, which gets no new keys after a leak', async () => {
  const home = homeFolder();
  const getKey = commandsOf((await startDev(home)).lines)
    .slice(-1)
    .map((command) => command.replace('app.curl', 'other-app.curl'));
  const folder = join(home, '.dstack-dev');
  const read = (name: string) => JSON.parse(readFileSync(join(folder, name), 'utf8'));
  const entryOf = (root: Record<string, string>) => ({ caPubkey: root['ca_pubkey'], k256Pubkey: root['k256_pubkey'] });
  const policy = { ...read('policy.json'), rootEpochs: [entryOf(read('kms-keys/bootstrap-info.json'))] };
  const answerUnder = (changes: object) => {
    writeFileSync(join(folder, 'policy.json'), JSON.stringify({ ...policy, ...changes }));
    return expect.poll(() => paste(home, getKey)[0], { timeout: 15_000, interval: 250 });
  };

  const { appId } = OTHER_APPS.otherApp;
  // Its version stays allowed and is in no audit record, so that only its evidence speaks against it.
  const leaked = { ...policy.apps[appId], currentAppEpoch: 1, leak: { appEpoch: 0, composeHashes: [] } };
  const apps = { ...policy.apps, [appId]: leaked };
  await answerUnder({ apps }).toContain('keys of this application have leaked');

  const [, root = ''] = paste(home, [
    '. ~/.dstack-dev/env',
    'dstack kms epochs create --leaked --json --admin "unix:$DSTACK_DEV_DIR/kms-keys/admin.sock"',
  ]);
  const rootEpochs = [...policy.rootEpochs, entryOf(JSON.parse(root))];
  await answerUnder({ apps, rootEpochs, currentRootEpoch: 1 }).toContain('booted under root epoch 0, which has leaked');
});
