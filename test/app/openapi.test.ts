import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Validator } from '@seriousme/openapi-schema-validator';
import { Agent, request } from 'undici';
import { describe, expect, it } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { MACHINE_KINDS } from '../../src/cli/dev/platforms.ts';
import { cleanups } from '../support/cleanups.ts';
import {
  attestedIdentity,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  testApp,
} from '../support/development-kms.ts';
import { type DescribedCall, OpenapiDocument, type ReceivedAnswer } from '../support/openapi.ts';
import { portOf } from '../support/recorded-kms.ts';
import { agentDirectory, IMAGE_SETTINGS, startAgent } from '../support/running-agent.ts';
import { attestationOf, machineOn } from '../support/verifier/machines.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';

const MACHINES = Object.values(MACHINE_KINDS).map(({ machine }) => machine);

type Send = (call: DescribedCall) => Promise<ReceivedAnswer>;

/** Sends calls to one listener; examples of GETs go into the query. */
function sender(origin: string, connect: ConstructorParameters<typeof Agent>[0]): Send {
  const dispatcher = new Agent(connect);
  cleanups.push(() => dispatcher.close());
  return async ({ path, verb, example }) => {
    const query = new URLSearchParams(
      Object.entries(example).map(([name, value]): [string, string] => [name, String(value)]),
    );
    const sent =
      verb === 'get'
        ? request(`${origin}${path}?${query}`, { dispatcher })
        : request(`${origin}${path}`, {
            dispatcher,
            method: 'POST',
            headers: { 'content-type': 'application/json' },
            body: JSON.stringify(example),
          });
    const { statusCode, headers, body } = await sent;
    return { status: statusCode, contentType: String(headers['content-type']), body: await body.text() };
  };
}

/**
 * Sends every example and checks every answer.
 * @param refused paths whose example cannot succeed on this machine
 */
async function checkAll(name: string, send: Send, refused: readonly string[] = []): Promise<void> {
  const document = new OpenapiDocument(name);
  const failed = new Set<string>();
  for (const call of document.calls) {
    const answer = await send(call);
    document.check(call, answer);
    if (answer.status !== 200 && call.lacksExample !== true) failed.add(call.path);
  }
  expect([...failed].toSorted()).toEqual(refused.toSorted());
  const served = await send({ path: '/openapi.json', verb: 'get', example: {} });
  expect(served.body).toBe(document.text);
}

describe('what the services answer is what openapi/ says', () => {
  it.each([
    ['its defaults', {}],
    ['the settings of an OS image', IMAGE_SETTINGS],
  ])('guest agent with %s, on each of its listeners', async (_name, settings) => {
    const guestApi = join(agentDirectory().path, 'guest.sock');
    const { directory, listeners } = await startAgent(
      { compose: { public_logs: true, public_sysinfo: true } },
      { ...settings, 'guest-api': { address: `unix:${guestApi}` } },
      { engineSocket: '/nonexistent/docker.sock' },
    );
    const onSocket = (socketPath: string): Send => sender('http://localhost', { connect: { socketPath } });
    await checkAll('guest-agent', onSocket(directory.dstackSock), [
      '/GetAttestation',
      '/GetSvid',
      '/GetToken',
      '/OpenSealedEnv',
      '/v1/AttestGpu',
    ]);
    await checkAll('tappd', onSocket(directory.tappdSock));
    const address = listeners.external?.address;
    await checkAll('worker', sender(`http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`, {}), [
      '/logs/{name}',
    ]);
    await checkAll('guest-api', onSocket(guestApi), ['/api/ListContainers']);
  });

  it.each(MACHINES.flatMap((machine) => [true, false].map((isPublic) => [machine, isPublic] as const)))(
    'public listener on %s, where public_tcbinfo is %s',
    async (machine, isPublic) => {
      const { listeners } = await startAgent(
        { compose: { public_tcbinfo: isPublic } },
        { ...IMAGE_SETTINGS, default: { core: { simulator: { machine } } } },
      );
      const address = listeners.external?.address;
      const send = sender(`http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`, {});
      const document = new OpenapiDocument('worker');
      for (const call of document.calls) document.check(call, await send(call));
    },
  );

  it('guest agent in an enclave', async () => {
    const { directory } = await startAgent({}, { default: { core: { simulator: { machine: 'nitro-enclave' } } } });
    const document = new OpenapiDocument('guest-agent');
    const send = sender('http://localhost', { connect: { socketPath: directory.dstackSock } });
    for (const call of document.calls.filter(({ path }) => path === '/GetAttestation')) {
      const answer = await send(call);
      expect(answer.status).toBe(200);
      document.check(call, answer);
    }
  });

  it('KMS, in both of its lives', async () => {
    const workspace = createWorkspace();
    const app = createKmsApp(configOf(workspace, { handover: 'window' }), { clock });
    cleanups.push(() => app.stop(500));
    await app.start();
    const port = portOf(app);
    const onboard = sender(`http://127.0.0.1:${port}`, {});
    const info = JSON.parse((await onboard({ path: '/prpc/GetAttestationInfo', verb: 'post', example: {} })).body) as {
      readonly mr_aggregated: string;
      readonly os_image_hash: string;
    };
    const client = testApp('app');
    const registered = { composeHashes: [client.composeHash.toString('hex')], allowAnyDevice: true };
    const policy = {
      gatewayAppId: 'any',
      osImages: [info.os_image_hash, IMAGE.toString('hex')],
      kms: { mrAggregated: [info.mr_aggregated], allowAnyDevice: true },
    };
    writeFileSync(workspace.policyFile, JSON.stringify(policy));
    // Finish ends what this part of the test talks to.
    const finishing = ({ path }: DescribedCall): boolean => /finish/i.test(path);
    const document = new OpenapiDocument('onboard');
    const [finish] = document.calls.filter(finishing).filter(({ verb }) => verb === 'post');
    if (finish === undefined) throw new Error('Finish is not described');
    for (const call of [...document.calls.filter((other) => !finishing(other)), finish])
      document.check(call, await onboard(call));
    await expect.poll(() => app.life, { timeout: 10_000 }).toBe('serving');
    writeFileSync(
      workspace.policyFile,
      JSON.stringify({ ...policy, apps: { [`0x${client.appId.toString('hex')}`]: registered } }),
    );

    const identity = await attestedIdentity(port, machineOf(client));
    const attested = sender(`https://localhost:${port}`, { connect: { rejectUnauthorized: false, ...identity } });
    await checkAll('kms', attested, [
      '/prpc/BindSession',
      '/prpc/ExchangeEpochs',
      '/prpc/GetKmsKey',
      '/prpc/IssueJwtSvid',
      '/prpc/IssueSvid',
      '/prpc/SignCert',
    ]);
    const socketPath = join(workspace.directory, 'admin.sock');
    const needTls = ['/prpc/BindSession', '/prpc/GetKmsKey', '/prpc/GetSessionChallenge', '/prpc/GetSessionEvidence'];
    const needSetup = [
      '/prpc/Acknowledge',
      '/prpc/CreateBackup',
      '/prpc/CreateRootEpoch',
      '/prpc/DiscardRootEpoch',
      '/prpc/FetchRootEpochs',
      '/prpc/RollBackEpoch',
    ];
    await checkAll('admin', sender('http://localhost', { connect: { socketPath } }), [...needTls, ...needSetup]);
  });

  it('Verifier without metrics', async () => {
    const { url } = await startTestVerifier({ settings: { metrics: { enabled: false } } });
    await checkAll('verifier', sender(url, {}), ['/metrics']);
  });

  it('Verifier', async () => {
    const { url, post } = await startTestVerifier();
    await checkAll('verifier', sender(url, {}));
    const attestation = await attestationOf(machineOn('tdx').machine);
    for (const [path, example] of [
      ['/verify', { attestation }],
      ['/prpc/Verify', { evidence_text: attestation }],
    ] as const) {
      const { status, json } = await post(path, example);
      const answer = { status, contentType: 'application/json', body: JSON.stringify(json) };
      new OpenapiDocument('verifier').check({ path, verb: 'post', example }, answer);
    }
  });
});

const DOCUMENTS = ['guest-agent', 'tappd', 'worker', 'guest-api', 'kms', 'onboard', 'admin', 'verifier'];

it.each(DOCUMENTS)('openapi/%s.json lets every response gain fields and values', (name) => {
  const { paths, components } = JSON.parse(new OpenapiDocument(name).text) as {
    readonly paths: Record<string, Record<string, { readonly responses: object }>>;
    readonly components: { readonly schemas: Record<string, object> };
  };
  const operations = Object.values(paths).flatMap((verbs) => Object.values(verbs));
  // A set visits what is added to it meanwhile.
  const parts = new Set(operations.map(({ responses }) => JSON.stringify(responses)));
  for (const part of parts) {
    expect(part).not.toMatch(/"(additionalProperties|enum|const)":/);
    for (const [, schema = ''] of part.matchAll(/"#\/components\/schemas\/([^"]+)"/g))
      parts.add(JSON.stringify(components.schemas[schema]));
  }
  for (const { responses } of operations) expect(responses).toHaveProperty('default');
});

it.each(DOCUMENTS)('openapi/%s.json is OpenAPI 3.1', async (name) => {
  const { valid, errors } = await new Validator().validate(
    JSON.parse(new OpenapiDocument(name).text) as Record<string, unknown>,
  );
  expect([valid, errors]).toEqual([true, undefined]);
});
