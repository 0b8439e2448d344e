import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { createDevelopmentGpus } from '../../src/simulator/gpu/gpus.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { SEED } from '../support/agent-directory.ts';
import { startMachine } from '../support/cli/machines.ts';
import { serverIdentity } from '../support/http/certificates.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf, follow } from '../support/page.ts';
import { requireProgram } from '../support/require-program.ts';
import { call, clock } from '../support/running-agent.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';
import { identityOf, serveTls, statementOf } from '../support/verifier/sites.ts';

const PAGE = 'docs/guides/verifier-service.md';
const root = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

it('every command on a laptop gives the output below it', { timeout: 300_000 }, async (context) => {
  for (const program of ['jq', 'go'] as const) requireProgram(context, program);
  const [folder, agent, port] = [await scratch(), await sparePort(), await sparePort()];
  const own = {
    '~/.local/lib/node_modules/dstack-node': root,
    'dstack dev': `dstack dev --kms-port 0 --agent-port ${agent}`,
    ':8090': `:${agent}`,
  };
  const env = {
    HOME: folder,
    // In another home, Go would compile its standard library again.
    GOCACHE: spawnSync('go', ['env', 'GOCACHE'], { encoding: 'utf8' }).stdout.trim(),
    DSTACK_VERIFIER_PORT: String(port),
    DSTACK_VERIFIER_URL: `http://127.0.0.1:${port}`,
  };
  onTestFinished(await follow(PAGE, { folder, env, own }));
  expect(spawnSync('go', ['vet', 'verify.go'], { cwd: folder, encoding: 'utf8' })).toMatchObject({ status: 0 });

  const metrics = await (await fetch(`${env.DSTACK_VERIFIER_URL}/metrics`)).text();
  const [, section = ''] = /### Monitor it\n([^]*?)\n## /.exec(read(PAGE)) ?? [];
  const named = (pattern: RegExp): readonly string[] => section.match(pattern) ?? ['nothing is named'];
  for (const metric of named(/dstack_\w+/g)) expect(metrics).toMatch(new RegExp(`^${metric}[ {]`, 'm'));
  for (const alert of named(/Dstack\w+/g)) expect(read('deploy/monitoring/alerts.yaml')).toContain(`alert: ${alert}\n`);
});

/** Starts a TLS server whose key nothing attests. @returns its URL */
async function startServer(listener: RequestListener): Promise<string> {
  const server = createServer(serverIdentity, listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function pinOf(url: string): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const spki = socket.getPeerX509Certificate()?.publicKey.export({ type: 'spki', format: 'der' }) ?? '';
  socket.destroy();
  return `sha256//${createHash('sha256').update(spki).digest('base64')}`;
}

const script = blocksOf(PAGE).find(({ mark }) => mark === 'verify.sh')?.text ?? '';

describe.for([
  { name: 'curl', needs: 'jq', command: ['bash', '-c', script, 'verify.sh'] },
  { name: 'Python', needs: null, command: ['python3', join(root, 'examples/verifier/verify.py')] },
  { name: 'Go', needs: 'go', command: ['go', 'run', join(root, 'examples/verifier/verify.go')] },
] as const)('the program in $name', ({ name, needs, command: [program, ...words] }) => {
  it('succeeds only for an accepted verdict', { timeout: 300_000 }, async (context) => {
    if (needs !== null) requireProgram(context, needs);
    const machine = await startMachine('tdx', {}, 2);
    const { url, trust, composeFile, osImage } = machine;
    const simulated = {
      clock,
      gpuRoots: Object.values(createDevelopmentGpus({ seed: Buffer.from(SEED, 'hex'), count: 2, clock }).roots),
      roots: developmentRoots(Buffer.from(SEED, 'hex')),
      measurements: JSON.parse(readFileSync(trust.knownMeasurements ?? '', 'utf8')) as object,
    };
    const service = await startTestVerifier({ ...simulated, collateral: readFileSync(trust.collateral ?? '', 'utf8') });
    const closed = `127.0.0.1:${await sparePort()}`;
    const file = join(await scratch(), 'expect.json');
    const composeHashes = [createHash('sha256').update(readFileSync(composeFile)).digest('hex')];

    const run = async ({
      application = url,
      verifier = service.url,
      expected = {},
      accept = ['simulated'],
    } = {}): Promise<string> => {
      writeFileSync(file, JSON.stringify({ version: 1, composeHashes, osImages: [osImage], ...expected }));
      // A verdict must not pass through a proxy.
      const env = { ...process.env, DSTACK_VERIFIER_URL: verifier, http_proxy: `http://${closed}`, no_proxy: '' };
      const child = spawn(program, [...words, application, file, ...accept], {
        env: { ...env, https_proxy: '', HTTPS_PROXY: '' },
        stdio: ['ignore', 'pipe', 'ignore'],
      });
      const [output, [status]] = await Promise.all([text(child.stdout), once(child, 'close')]);
      return `${status === 0 ? 'succeeds' : 'fails'}: ${output}`;
    };
    const evidenceFor = async (path = ''): Promise<string> => JSON.stringify((await call(null, url + path, null)).json);

    const accepted = await run();
    expect(accepted).toMatch(/^succeeds: SIMULATED, application and operating system as expected/);
    expect(/^TLS key (.*)$/m.exec(accepted)?.[1]).toBe(await pinOf(url));

    expect(await run({ expected: { gpus: 2 } })).toMatch(/^succeeds: SIMULATED, [^\n]* and GPUs as expected/);

    const gateway = await startServer(async (request, response) => response.end(await evidenceFor(request.url)));
    expect(await run({ application: gateway })).toMatch(/^fails: REFUSED CONNECTION_NOT/);

    const [own, proxy] = [identityOf('site'), identityOf('proxy')];
    const site = await serveTls(own, (challenge) => statementOf(machine, challenge, [own]));
    expect(await run({ application: site.url })).toContain(`TLS key ${await pinOf(site.url)}`);
    site.use(proxy);
    expect(await run({ application: site.url })).toMatch(/^fails: REFUSED CONNECTION_NOT_ATTESTED/);

    // The script for curl asks only once.
    if (name !== 'curl') {
      const client = new DstackClient(machine.agent.directory.dstackSock);
      for (const otherwise of [[400, 'not 32 bytes'], await client.answerChallenge('01')]) {
        const older = await serveTls(own, (given) => (given.length === 64 ? client.answerChallenge(given) : otherwise));
        const said = await run({ application: older.url, accept: ['simulated', 'forwarded'] });
        expect(said).toMatch(/^succeeds: SIMULATED[^\n]*connection not checked\n$/);
      }
    }

    const recorded = await evidenceFor('/attestation?challenge=01');
    const replay = await startServer((_, response) => response.end(recorded));
    expect(await run({ application: replay })).toMatch(/^fails: REFUSED /);
    expect(await run({ expected: { composeHashes: ['00'.repeat(32)] } })).toMatch(
      /^fails: REFUSED COMPOSE_HASH_MISMATCH/,
    );
    // The request is strict although the file is not.
    expect(await run({ expected: { osImages: undefined } })).toMatch(/^fails: REFUSED /);

    const settings = { attestation: { urls: { pccs: `http://${closed}` } } };
    const withoutCollateral = await startTestVerifier({ ...simulated, collateral: null, settings });
    expect(await run({ verifier: withoutCollateral.url })).toMatch(/^fails: UNDECIDED /);

    const redirect = await startServer((request, response) =>
      response.writeHead(302, { location: url + request.url }).end(),
    );
    for (const wrong of [
      { application: redirect },
      { application: await startServer((_, response) => response.end('no evidence')) },
      { application: `https://${closed}` },
      { verifier: `http://${closed}` },
      { expected: { composeHash: 'misspelt' } },
    ])
      expect(await run(wrong), JSON.stringify(wrong)).toMatch(/^fails: (?!GENUINE|SIMULATED)/);
  });
});
