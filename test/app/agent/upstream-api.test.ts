import { connect } from 'node:net';
import { Code, createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { Agent, request } from 'undici';
import { describe, expect, it } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { UpstreamRelease } from '../../../src/guest-agent/config/simulator-config.ts';
import { cleanups } from '../../support/cleanups.ts';
import { call, onSocket, type RunningAgent, startAgent } from '../../support/running-agent.ts';

const standIn = (release: UpstreamRelease): Promise<RunningAgent> =>
  startAgent({}, { default: { core: { simulator: { upstream_release: release } } } });

function publicPlace({ listeners }: RunningAgent): string {
  const address = listeners.external?.address;
  return `127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
}

/** The status of each GET, and `absent` where the listener has no such path or method. */
function outcomes(base: string, paths: readonly string[], socketPath?: string): Promise<unknown[]> {
  const dispatcher = new Agent({ connect: socketPath === undefined ? {} : { socketPath } });
  cleanups.push(() => dispatcher.close());
  return Promise.all(
    paths.map(async (path) => {
      const { statusCode, body } = await request(base + path, { dispatcher });
      return (await body.text()).includes('Service not found') || statusCode === 404 ? 'absent' : statusCode;
    }),
  );
}

describe.each(['0.5', '0.6', '0.6.4'] as const)('in place of the agent of upstream dstack %s', (release) => {
  it('has the calls of that release, and none of ours', async () => {
    const running = await standIn(release);
    const onOwn = (...paths: string[]) => outcomes('http://localhost', paths, running.directory.dstackSock);
    const onPublic = (...paths: string[]) => outcomes(`http://${publicPlace(running)}`, paths);
    const from06 = release === '0.5' ? 'absent' : 200;
    expect(await onOwn('/GetKey?path=a', '/Info', '/Attest?report_data=01')).toEqual([200, 200, 200]);
    expect(await onOwn('/Version', '/v0/Info', '/v1/Info')).toEqual([from06, from06, from06]);
    expect(await onOwn('/EmitEvent?event=a&payload=01')).toEqual([release === '0.5' ? 200 : 400]);
    expect(await onPublic('/', '/prpc/Info?json', '/prpc/v1/Health?json')).toEqual([200, 200, from06]);
    const ours = [
      ...(await onOwn('/GetToken', '/OpenSealedEnv', '/GetAttestation', '/getKey', '/metrics', '/openapi.json')),
      ...(await onPublic('/attestation', '/prpc/GetEvidence', '/openapi.json')),
    ];
    expect(new Set(ours)).toEqual(new Set(['absent']));
  });

  it('speaks no gRPC, Connect or TLS', async () => {
    const running = await standIn(release);
    const socketPath = running.directory.dstackSock;
    const nodeOptions = { createConnection: () => connect(socketPath) };
    const client = createClient(GuestAgent, createGrpcTransport({ baseUrl: 'http://localhost', nodeOptions }));
    await expect(client.getKey({ path: 'a' })).rejects.toMatchObject({ code: Code.Unimplemented });
    expect((await onSocket(running, `/${GuestAgent.typeName}/GetKey`, { path: 'a' })).status).toBe(404);
    await expect(call(null, `https://${publicPlace(running)}/prpc/Info?json`)).rejects.toThrow(/SSL|TLS/);
  });

  it('drops our fields without an error, as that agent does', async () => {
    const running = await standIn(release);
    const getKey = async (fields: object) => (await onSocket(running, '/GetKey', fields)).json;
    expect(await getKey({ path: 'a', root_epoch: 7, with_epochs: true })).toEqual(await getKey({ path: 'a' }));
    expect(await getKey({ name: 'a' })).toEqual(await getKey({ path: '' }));
    const { json } = await onSocket(running, '/GetQuote?report_data=01&challenge=02');
    expect(json).toMatchObject({ quote: expect.stringMatching(/^[0-9a-f]+$/), report_data: '01'.padEnd(128, '0') });
    expect(json).not.toHaveProperty('rtmr0');
  });
});

it.each([
  ['0.6', 200],
  ['0.6.4', 400],
] as const)('in place of upstream dstack %s, a key of a future epoch gets status %i', async (release, status) => {
  const wanted = { domain: 'a', algorithm: 'ed25519', root_epoch: 7, app_epoch: 0 };
  expect((await onSocket(await standIn(release), '/v1/GetKey', wanted)).status).toBe(status);
});
