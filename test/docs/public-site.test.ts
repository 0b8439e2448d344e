import { type ChildProcess, execFileSync } from 'node:child_process';
import { createHash, generateKeyPairSync, X509Certificate } from 'node:crypto';
import {
  appendFileSync,
  copyFileSync,
  cpSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DSTACK } from '../support/bin/command.ts';
import { spawnDev } from '../support/bin/dev.ts';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { blocksOf, examplesOf, follow } from '../support/page.ts';
import { CA, servicesOf, SITE_NAME, SiteNetwork, stop } from '../support/public-site.ts';
import { requireProgram } from '../support/require-program.ts';
import { runShown } from '../support/shown-command.ts';

const PAGE = 'docs/guides/public-site.md';
const COMPOSE = join(root, 'examples/site/docker-compose.yaml');
const URL = `https://${SITE_NAME}`;
const PATIENT = { timeout: 120_000, interval: 200 };

/** A proxy outside the machine. It gets a certificate of its own for the name, and passes everything on. */
const proxyFile = (storage: string): string => `{
  admin off
  storage file_system ${storage}
  https_port 8443
  renew_interval 1s
}
${SITE_NAME} {
  tls {
    issuer acme {
      dir ${CA}/dir
      disable_tlsalpn_challenge
    }
  }
  reverse_proxy ${URL} {
    transport http {
      tls_insecure_skip_verify
    }
  }
}`;

it('leaves the host no choice, and gives each container only what it needs', () => {
  expect(readFileSync(COMPOSE, 'utf8').replaceAll('$$', '')).not.toContain('$');
  const { caddy, attestation, app } = servicesOf(COMPOSE);
  const upstreams = [...(caddy.environment?.['CADDYFILE'] ?? '').matchAll(/reverse_proxy (\S+):\d+\n/g)];
  expect(upstreams.map(([, host]) => host)).toEqual([attestation, app].map((one) => one.networks.default.ipv4_address));
  const version = '/dstack/app-compose.json:/dstack/app-compose.json:ro';
  expect([caddy, attestation, app].map(({ ports, volumes }) => ({ ports, volumes }))).toEqual([
    { ports: ['443:443'], volumes: [version, 'versions:/versions', 'account:/account'] },
    { volumes: ['/var/run/dstack.sock:/var/run/dstack.sock', version, 'versions:/versions:ro'] },
    {},
  ]);
});

it('deploys with the commands that the test machines run on the page for deploying, without the sealed file', () => {
  const commandsOf = (page: string, from: string, to: string): string[] =>
    blocksOf(page, from, to)
      .flatMap(examplesOf)
      .map(({ command }) => command);
  const withoutSecrets = commandsOf('docs/guides/deploying.md', '2. Describe the application', '5. Reach it')
    .filter((command) => !command.startsWith('dstack env seal'))
    .map((command) => command.replace(/ --rawfile sealed <\(.*?\)/, '').replace(', sealed_env: $sealed', ''));
  expect(commandsOf(PAGE, '3. Deploy it', 'Wait for the certificate')).toEqual(withoutSecrets);
});

it('has a public certificate and a verified connection through renewals, a restart and a new version', async (context) => {
  for (const program of ['caddy', 'pebble', 'openssl', 'jq', 'unshare'] as const) requireProgram(context, program);
  const home = await scratch();
  const [project, installed] = [join(home, 'site'), join(home, '.local/lib/node_modules/dstack-node')];
  for (const path of ['examples/site', 'sdk/typescript/package.json', 'sdk/typescript/dist'])
    cpSync(join(root, path), join(installed, path), { recursive: true });
  const { caddy, attestation, app } = servicesOf(COMPOSE);
  const network = new SiteNetwork(await scratch());
  await network.open([attestation, app].map(({ networks }) => networks.default.ipv4_address));

  const dstack = `${network.prefix} ${process.execPath} ${DSTACK}`;
  const sh = (command: string): Promise<string> => runShown(command, project, { HOME: home });
  const curl = (words: string): Promise<string> => sh(`${network.prefix} curl -fsS ${words}`);
  const patientCurl = (words: string) => expect.poll(() => curl(words), PATIENT);
  const verify = async (url = URL) =>
    JSON.parse((await sh(`${dstack} verify ${url} --expect expect.json --dev --json 2> /dev/null`)).slice(2));
  const verifiedPin = async (): Promise<string> => {
    const verdict = await verify();
    expect(verdict).toMatchObject({ accepted: true });
    await patientCurl(`--pinnedpubkey ${verdict.tlsKey.pin} ${URL}`).toBe('0 hello from inside the machine');
    return verdict.tlsKey.pin;
  };
  const served = async (): Promise<string | undefined> => {
    const shown = await sh(`${network.prefix} openssl s_client -connect ${SITE_NAME}:443 < /dev/null`);
    return shown.includes('BEGIN CERTIFICATE') ? new X509Certificate(shown).serialNumber : undefined;
  };

  let running: ChildProcess[] = [];
  let socket = '';
  const startAgent = async () => {
    const system = spawnDev(home, ['--compose', join(project, 'docker-compose.yaml')]);
    await system.until('ready');
    expect(await sh('. ~/.dstack-dev/env && dstack init --force')).toMatch(/^0 /);
    copyFileSync(join(project, 'app-compose.json'), network.at('dstack/app-compose.json'));
    socket = JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')).agentSocket;
    return system;
  };
  const startContainers = async (): Promise<void> => {
    await Promise.all(running.map(stop));
    // Only the CA differs from the example, and how often Caddy looks for certificates to renew.
    const CADDYFILE = (caddy.environment?.['CADDYFILE'] ?? '').replace('{\n', '{\nrenew_interval 1s\n');
    running = [network.startService(attestation, { DSTACK_SIMULATOR_ENDPOINT: socket })];
    // At a first start, the endpoint is there before the certificate.
    await patientCurl(`http://${attestation.networks.default.ipv4_address}:3000/attestation`).toMatch(/^0 /);
    running.push(network.startService(caddy, { ACME_CA: `${CA}/dir`, CADDYFILE }));
    await patientCurl(`${URL}/attestation`).toMatch(/^0 \{"attestation":"[0-9a-f]{1000}/);
  };

  let system: Awaited<ReturnType<typeof startAgent>> | undefined;
  const deploy = async (command: string): Promise<void> => {
    if (!command.includes('--retry 30')) return;
    const sdk = network.at('app/node_modules/@dstack/sdk');
    mkdirSync(sdk, { recursive: true });
    execFileSync('tar', ['-xzf', join(project, 'sdk.tgz'), '-C', sdk, '--strip-components', '1']);
    copyFileSync(join(project, 'server.mjs'), network.at('app/server.mjs'));
    network.startService(app);
    system = await startAgent();
    await startContainers();
  };
  const own = {
    // On a busy machine, Caddy may be late with the renewal of so short a certificate.
    'curl -fsS': `${network.prefix} curl -fsS --retry 20 --retry-delay 1 --retry-all-errors`,
    'dstack verify': `${dstack} verify`,
    '--online': '--dev',
    GENUINE: 'SIMULATED',
    'https://acme-v02.api.letsencrypt.org': CA,
  };
  onTestFinished(await follow(PAGE, { folder: home, env: { HOME: home }, own, before: deploy }));
  const [first, pin, account] = [
    await served(),
    await verifiedPin(),
    await curl(`--retry 20 --retry-all-errors ${URL}/acme-account`),
  ];
  expect(account).not.toContain('PRIVATE');
  // Caddy's admin API would be here.
  expect(await curl('http://127.0.0.1:2019/config/')).toMatch(/^7 /);

  writeFileSync(network.at('proxy.caddyfile'), proxyFile(network.at('proxy')));
  const proxy = network.start(['caddy', 'run', '--config', network.at('proxy.caddyfile'), '--adapter', 'caddyfile']);
  await patientCurl(`${URL}:8443/attestation`).toMatch(/^0 \{"attestation"/);
  expect(await verify(`${URL}:8443`)).toMatchObject({ accepted: false, code: 'CONNECTION_NOT_ATTESTED' });
  await patientCurl(`--pinnedpubkey ${pin} ${URL}:8443`).toMatch(/^90 /);
  await stop(proxy);

  await expect.poll(served, PATIENT).not.toBeOneOf([first, undefined]);
  expect(await verifiedPin(), 'after a renewal').toBe(pin);

  // Caddy 2.6 renews with the key that it finds in its storage.
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const newPin = `sha256//${createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('base64')}`;
  const [keyFile = ''] = globSync(network.at('versions/*/certificates/*/*/*.key'));
  const renewedWithKey = (): Promise<string> => {
    writeFileSync(keyFile, privateKey.export({ type: 'sec1', format: 'pem' }));
    return curl(`--pinnedpubkey ${newPin} ${URL}`);
  };
  await expect.poll(renewedWithKey, PATIENT).toMatch(/^0 /);
  expect(await verifiedPin(), 'after a renewal with another key').toBe(newPin);
  await patientCurl(`--pinnedpubkey ${pin} ${URL}`).toMatch(/^90 /);

  await startContainers();
  expect(await verifiedPin(), 'after a restart').toBe(newPin);

  system?.process.kill('SIGINT');
  await system?.ended;
  appendFileSync(join(project, 'docker-compose.yaml'), '# The next version.\n');
  await startAgent();
  await startContainers();
  const verdict = await verify();
  expect(verdict).toMatchObject({ accepted: true });
  expect([pin, newPin]).not.toContain(verdict.tlsKey.pin);
  expect(readdirSync(network.at('versions'))).toEqual([verdict.claims.appInfo.composeHash]);
  await patientCurl(`${URL}/acme-account`).toBe(account);
}, 600_000);
