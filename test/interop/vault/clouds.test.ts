// The clouds' own SDKs, unmodified, with the files and commands of the guide. Each has only loopback endpoints.
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { decodeJwt } from 'jose';
import { parse } from 'smol-toml';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { parseAgentConfig } from '../../../src/guest-agent/config/agent-config.ts';
import { blocksOf } from '../../support/page.ts';
import { type Guest, rootCaOf, TokenServices, urlOf } from '../../support/token-services.ts';
import { commandWith, fileOf, PAGE, scratchFolder, Terminal } from './terminal.ts';
import { startAwsSts, startGoogleSts } from './token-exchanges.ts';

const ISSUER = 'https://tokens.example.com';
const ROLE = 'arn:aws:iam::111122223333:role/shop';
const JTI = /^[0-9a-f]{32}$/;
const SLOWLY = { timeout: 60_000, interval: 500 };

beforeAll(() => {
  const args = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];
  execFileSync('npm', args, { cwd: import.meta.dirname, stdio: ['ignore', 'ignore', 'inherit'] });
});

/** The guide's entry of `identity.tokens` for a cloud. */
function tokenEntry(cloud: 'aws' | 'google'): { audience: string; file: string } {
  const [settings] = blocksOf(PAGE, 'A token file');
  const { tokens } = parseAgentConfig(parse(settings?.text ?? ''), PAGE).identity;
  return tokens.find(({ file }) => file.endsWith(cloud)) ?? expect.fail(`${PAGE} has no token file for ${cloud}`);
}

/** Two applications with a token file each, and the static files of their issuer. */
async function startIssuer(audience: string) {
  const services = await TokenServices.create(ISSUER);
  const kms = await services.addReplica();
  const shop = await services.addGuest('shop', undefined, audience);
  const other = await services.addGuest('other', undefined, audience);
  const operator = new Terminal({ KMS: urlOf(kms) });
  writeFileSync(join(operator.folder, 'kms-ca.pem'), rootCaOf(kms));
  expect(await operator.run(commandWith('dstack kms issuer'))).toMatch(`issuer ${ISSUER}\n`);
  const get = (url: string): string => readFileSync(url.replace(ISSUER, join(operator.folder, 'public')), 'utf8');
  const spiffeId = String(decodeJwt(readFileSync(shop.tokenFile, 'utf8')).sub);
  return { services, shop, other, spiffeId, get };
}

/** Runs a command in a folder that stands for the container. @returns a call of the program, which gives its result */
function startContainer(guest: Guest, app: string, command: string, env: object, files: Record<string, string> = {}) {
  const folder = scratchFolder();
  const here = (text: string): string => text.replaceAll(/\/run\/tokens\/\w+/g, guest.tokenFile);
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), here(text));
  symlinkSync(join(import.meta.dirname, app), join(folder, 'app.mjs'));
  const child = spawn('bash', ['--norc', '-c', here(command)], {
    cwd: folder,
    env: { PATH: process.env['PATH'], HOME: folder, ...env },
    detached: true,
  });
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
  onTestFinished(() => void process.kill(-Number(child.pid), 'SIGKILL'));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return async (): Promise<string> => {
    child.stdin.write('\n');
    return (await lines.next()).value ?? expect.fail(`${app} has ended: ${errors}`);
  };
}

/** No call fails, until the credentials have come from three tokens. */
async function outlivesItsTokens(ask: () => Promise<string>): Promise<void> {
  const results = new Set<string>();
  await expect.poll(async () => results.add(await ask()).size, SLOWLY).toBeGreaterThanOrEqual(3);
  for (const result of results) expect(result).toMatch(JTI);
}

it("AWS's SDK assumes the guide's role with the agent's file, until a revocation", async () => {
  const { services, shop, other, spiffeId, get } = await startIssuer(tokenEntry('aws').audience);
  const trust = fileOf('trust.json').replace('<SPIFFE ID>', spiffeId);
  const sts = await startAwsSts({ issuer: ISSUER, audience: 'sts.amazonaws.com', get }, ROLE, trust);
  const env = {
    AWS_ENDPOINT_URL: sts,
    AWS_ENDPOINT_URL_STS: sts,
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  const start = (guest: Guest) => startContainer(guest, 'aws-app.mjs', commandWith('AWS_ROLE_ARN'), env);
  await outlivesItsTokens(start(shop));

  expect(await start(other)()).toBe('AccessDenied: expected trust');
  const wrongAudience = start(await services.addGuest('shop 2', shop, 'vault'));
  expect(await wrongAudience()).toBe('InvalidIdentityTokenException: expected a registered audience');
  services.revoke(shop);
  const secondsLeft = () => Number(decodeJwt(readFileSync(shop.tokenFile, 'utf8')).exp) - Date.now() / 1000;
  await expect.poll(secondsLeft, SLOWLY).toBeLessThan(0);
  expect(await start(shop)()).toMatch(/^ExpiredTokenException/);
});

it("Google's library exchanges the agent's tokens with the guide's credential file", async () => {
  const { shop, other, spiffeId, get } = await startIssuer(tokenEntry('google').audience);
  const [, audience = ''] = /--allowed-audiences (\S+)/.exec(commandWith('create-oidc')) ?? [];
  const sts = await startGoogleSts(
    { issuer: ISSUER, audience, get },
    '//iam.googleapis.com/projects/123456789012/locations/global/workloadIdentityPools/dstack-pool/providers/dstack-kms',
    (claims) => claims.sub === spiffeId && claims['compose_hash'] === shop.composeHash,
  );
  // The library would ask the resource manager for the project, if the guide's command did not name it.
  const credentials = {
    ...JSON.parse(fileOf('google.json')),
    token_url: `${sts}/v1/token`,
    cloud_resource_manager_url: sts,
  };
  const env = { METADATA_SERVER_DETECTION: 'none', GCE_METADATA_HOST: sts };
  const start = (guest: Guest) =>
    startContainer(guest, 'google-app.mjs', commandWith('GOOGLE_APPLICATION_CREDENTIALS'), env, {
      'google.json': JSON.stringify(credentials),
    });
  await outlivesItsTokens(start(shop));
  expect(await start(other)()).toContain('unauthorized_client');
});
