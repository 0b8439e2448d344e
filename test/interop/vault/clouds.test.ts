// The clouds' own SDKs, unmodified, with the files and commands of the guide. Each has only loopback endpoints.
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { decodeJwt } from 'jose';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { type Guest, rootCaOf, TokenServices, urlOf } from '../../support/token-services.js';
import { commandWith, fileOf, scratchFolder, Terminal } from './terminal.js';
import { startAwsSts, startGoogleSts } from './token-exchanges.js';

const ISSUER = 'https://tokens.example.com';
const ROLE = 'arn:aws:iam::111122223333:role/shop';
const JTI = /^[0-9a-f]{32}$/;
const SLOWLY = { timeout: 60_000, interval: 500 };

beforeAll(() => {
  const args = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];
  execFileSync('npm', args, { cwd: import.meta.dirname, stdio: ['ignore', 'ignore', 'inherit'] });
});

/** Two applications, and the static files of their issuer. */
async function startIssuer() {
  const services = await TokenServices.create(ISSUER);
  const kms = await services.addReplica();
  const [shop, other] = [await services.addGuest('shop'), await services.addGuest('other')];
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
  const here = (text: string): string => text.replaceAll('/run/tokens', folder);
  const script = fileOf('with-token.sh').replace('sleep 30', 'sleep 1');
  for (const [name, text] of Object.entries({ ...files, 'with-token.sh': script }))
    writeFileSync(join(folder, name), here(text));
  symlinkSync(join(import.meta.dirname, app), join(folder, 'app.mjs'));
  const child = spawn('bash', ['--norc', '-c', here(command)], {
    cwd: folder,
    env: { PATH: process.env['PATH'], HOME: folder, DSTACK_SIMULATOR_ENDPOINT: guest.socket, ...env },
    detached: true,
  });
  let errors = '';
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
  // The script's loop ends with its container.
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

it("AWS's SDK assumes the guide's role with the agent's file and with the script's, until a revocation", async () => {
  const { services, shop, other, spiffeId, get } = await startIssuer();
  const trust = fileOf('trust.json').replace('<SPIFFE ID>', spiffeId);
  const sts = await startAwsSts({ issuer: ISSUER, audience: 'sts.amazonaws.com', get }, ROLE, trust);
  const env = {
    AWS_ENDPOINT_URL: sts,
    AWS_ENDPOINT_URL_STS: sts,
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  const withAgentsFile = (guest: Guest) =>
    startContainer(guest, 'aws-app.mjs', 'node app.mjs', {
      ...env,
      AWS_ROLE_ARN: ROLE,
      AWS_WEB_IDENTITY_TOKEN_FILE: guest.tokenFile,
    });
  const command = commandWith('AWS_ROLE_ARN');
  const programs = [withAgentsFile(shop), startContainer(shop, 'aws-app.mjs', command, env)];
  await Promise.all(programs.map(outlivesItsTokens));

  expect(await withAgentsFile(other)()).toBe('AccessDenied: expected trust');
  const wrongAudience = startContainer(shop, 'aws-app.mjs', command.replace('sts.amazonaws.com', 'vault'), env);
  expect(await wrongAudience()).toBe('InvalidIdentityTokenException: expected a registered audience');
  services.revoke(shop);
  const secondsLeft = () => Number(decodeJwt(readFileSync(shop.tokenFile, 'utf8')).exp) - Date.now() / 1000;
  await expect.poll(secondsLeft, SLOWLY).toBeLessThan(0);
  expect(await withAgentsFile(shop)()).toMatch(/^ExpiredTokenException/);
});

it("Google's library exchanges the script's tokens with the guide's credential file", async () => {
  const { shop, other, spiffeId, get } = await startIssuer();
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
