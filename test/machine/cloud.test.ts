// The part of the cloud guides that CI runs. `npm test -- cloud` has their other procedures.
import { createHash, X509Certificate } from 'node:crypto';
import { connect } from 'node:net';
import { Code, createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import { hex } from '../../src/lib/encoding/hex.js';
import { Operator } from '../support/cloud-guide/operator.js';
import { callAgent, IMAGE_SOCKET, SERVICE_SOCKET } from '../support/machine/agent-service.js';
import type { Guest } from '../support/machine/guest.js';
import { CHECKOUT } from '../support/machine/laptop.js';

const ISSUER = 'https://tokens.example.com';
const [AGENT, WEB] = ['dstack-dstack-agent-1', 'dstack-web-1'];
const PATIENTLY = { timeout: 120_000, interval: 500 };

let operator: Operator;
let key: string;
beforeAll(async () => void (operator = await Operator.start()));
afterAll(() => operator.cloud.stop());

async function expectWorkloadToShowKey(): Promise<void> {
  const shown = await operator.run(
    'curl -sS --retry 30 --retry-delay 1 --retry-all-errors http://web.example.com:8080',
  );
  expect(shown.split('\n').at(-1)).toBe(createHash('sha256').update(key).digest('hex'));
}

it('the guide leads from an empty project to a key in a workload and in an enclave', async () => {
  const { web } = await operator.setUp('epochs', `/^cert_dir/a identity.issuer = "${ISSUER}"`);
  ({ key } = web as { key: string });
  await expectWorkloadToShowKey();
});

describe('the workload on its stock image', () => {
  const guest = (): Guest => operator.cloud.google.instance('web').guest;
  const keyAt = async (socket: string): Promise<unknown> =>
    (await callAgent(guest(), socket, 'GetKey', { path: 'my-api-key' }))['key'];
  const spiffeId = async (): Promise<unknown> => (await callAgent(guest(), SERVICE_SOCKET, 'GetSvid'))['spiffe_id'];
  const inspect = (container: string, field: string): Promise<string> =>
    guest().run(`docker inspect --format '{{${field}}}' ${container}`);
  let id: string;

  function byGrpc(socket: string) {
    const nodeOptions = { createConnection: () => connect(guest().path(socket)) };
    return createClient(GuestAgent, createGrpcTransport({ baseUrl: 'http://localhost', nodeOptions }));
  }

  async function expectKeyAndIdentity(): Promise<void> {
    await expect.poll(() => keyAt(SERVICE_SOCKET), PATIENTLY).toBe(key);
    await expect.poll(spiffeId, PATIENTLY).toBe(id);
  }

  it("gets the same key by gRPC, which the image's agent does not speak", async () => {
    expect(await keyAt(IMAGE_SOCKET)).toBe(key);
    expect(hex((await byGrpc(SERVICE_SOCKET).getKey({ path: 'my-api-key' })).key)).toBe(key);
    await expect(byGrpc('/run/dstack.sock').getKey({ path: 'a' })).rejects.toMatchObject({ code: Code.Unimplemented });
  });

  it('gets an SVID and a token, only from the service', async () => {
    await expect.poll(spiffeId, PATIENTLY).toMatch(new RegExp(`/app/${guest().deployment.appId}$`));
    const svid = await callAgent(guest(), SERVICE_SOCKET, 'GetSvid');
    id = String(svid['spiffe_id']);
    expect(new X509Certificate(String(svid['certificate'])).subjectAltName).toContain(`URI:${id}`);
    const { token } = await callAgent(guest(), SERVICE_SOCKET, 'GetToken', { audience: 'vault' });
    const claims: unknown = JSON.parse(Buffer.from(String(token).split('.')[1] ?? '', 'base64url').toString());
    expect(claims).toMatchObject({ iss: ISSUER, sub: id, aud: ['vault'] });
    for (const method of ['GetSvid', 'GetToken'])
      await expect(callAgent(guest(), IMAGE_SOCKET, method)).rejects.toThrow(`Service not found: ${method}`);
  });

  it('has its key and identity again after its agent is killed', async () => {
    await guest().run(`kill -KILL ${await inspect(AGENT, '.State.Pid')}`);
    await expect.poll(() => inspect(AGENT, '.RestartCount'), PATIENTLY).toBe('1');
    await expectKeyAndIdentity();
  });

  it('has its key while the KMS is away, and its identity when that returns', async () => {
    const rule = 'DOCKER-USER --protocol tcp --dport 12001 --jump REJECT';
    await guest().run(`iptables --insert ${rule} && docker restart ${AGENT}`);
    await expect.poll(() => keyAt(SERVICE_SOCKET), PATIENTLY).toBe(key);
    await expect(spiffeId()).rejects.toThrow('NOT_READY');
    await guest().run(`iptables --delete ${rule}`);
    await expectKeyAndIdentity();
  });

  it('recovers from a reboot in which it starts before its agent', async () => {
    // The engine then starts only the application, and Compose the agent later.
    await guest().run(`docker update --restart no ${AGENT}`);
    expect(await guest().reboot()).toEqual([]);
    const [web, agent] = await Promise.all([WEB, AGENT].map((name) => inspect(name, '.State.StartedAt')));
    expect(Date.parse(String(web))).toBeLessThan(Date.parse(String(agent)));
    await expectWorkloadToShowKey();
    await expectKeyAndIdentity();
  });
});

it("an enclave's image has what its start script needs, and holds the application back without keys", async () => {
  const builder = await operator.cloud.terminal(CHECKOUT);
  await builder.follow('docs/guides/aws.md', { to: 'A site in a Nitro Enclave' });
  // `agent.toml` is not filled in, so the agent ends.
  const started = await builder.run('docker run --rm my-enclave /usr/bin/start-with-agent echo started 2>&1; true');
  expect(started).toContain('key_provider_id');
  expect(started).not.toMatch(/started|No such file/);
});
