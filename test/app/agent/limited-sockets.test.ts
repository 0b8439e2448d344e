import { createHash } from 'node:crypto';
import { statSync } from 'node:fs';
import { createConnection } from 'node:net';
import { join } from 'node:path';
import { Code, createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import { describe, expect, it } from 'vitest';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { ServerReflection } from '../../../gen/grpc/reflection/v1/reflection_pb.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { GUEST_METHODS } from '../../../src/guest-agent/handlers/socket-groups.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { bootstrapReportData, certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../support/agent-fixture.ts';
import { cleanups } from '../../support/cleanups.ts';
import { agentDirectory, call } from '../../support/running-agent.ts';

type Ask = (path: string, body?: unknown) => ReturnType<typeof call>;

/** An agent with a further socket that serves `methods`. */
async function start(
  methods: readonly string[],
  change: Record<string, unknown> = {},
): Promise<{ readonly path: string; readonly ask: Ask }> {
  const directory = agentDirectory();
  const path = join(directory.path, 'further', 'agent.sock');
  const app = createGuestAgentApp(
    directory.config({ ...change, sockets: [{ address: `unix:${path}`, mode: '0660', methods }] }),
  );
  cleanups.push(() => app.stop(1000));
  await app.start();
  return { path, ask: (at, body = null) => call(path, `http://localhost${at}`, body) };
}

const REFUSED = {
  status: 400,
  json: { code: 'UNAUTHORIZED', error: expect.stringContaining('is not allowed on this socket') as string },
};

describe('a socket for evidence', () => {
  it('gives evidence, and no key or certificate on any path', async () => {
    const { path, ask } = await start(['insecure-evidence']);
    expect(statSync(path).mode & 0o777).toBe(0o660);
    expect((await ask('/GetQuote?report_data=0x12')).json).toHaveProperty('rtmr0');
    for (const method of ['/Attest', '/v0/GetQuote', '/v1/Attest', '/Info', '/v1/Version'])
      expect((await ask(method, {})).status, method).toBe(200);
    for (const method of [
      'GetKey',
      'getKey',
      'GetTlsKey',
      'Sign',
      'EmitEvent',
      'OpenSealedEnv',
      'GetToken',
      'GetSvid',
      'v0/GetKey',
      'v1/GetKey',
      'v1/IssueCert',
    ])
      expect(await ask(`/${method}`, {}), method).toMatchObject(REFUSED);
    expect(await ask('/GetKey?path=a')).toMatchObject(REFUSED);
  });

  it('refuses Connect and gRPC too', async () => {
    const { path } = await start(['insecure-evidence']);
    const nodeOptions = { createConnection: () => createConnection(path) };
    const options = { baseUrl: 'http://localhost', nodeOptions };
    for (const transport of [
      createConnectTransport({ ...options, httpVersion: '1.1' }),
      createGrpcTransport(options),
    ]) {
      const refusal = { code: Code.Unauthenticated };
      await expect(createClient(GuestAgent, transport).getKey({})).rejects.toMatchObject(refusal);
      await expect(createClient(DstackGuest, transport).issueCert({})).rejects.toMatchObject(refusal);
      expect((await createClient(GuestAgent, transport).getQuote({})).quote.length).toBeGreaterThan(1000);
    }
  });
});

describe('a socket without GetKey', () => {
  // With this evidence, or this certificate, anybody gets the keys from a KMS.
  const overTlsKey = { report_data: hex(certificateReportData(new P256Key(new Uint8Array(32).fill(5)).spki)) };
  const keyless = { status: 400, json: { error: expect.stringContaining('can get the keys') as string } };

  it('attests 32 bytes of data, which no TLS key is', async () => {
    const { ask } = await start(['insecure-evidence']);
    for (const method of ['GetQuote', 'Attest', 'v0/Attest', 'v1/Attest']) {
      expect(await ask(`/${method}`, overTlsKey), method).toMatchObject(keyless);
      const answer = await ask(`/${method}`, { report_data: '01'.repeat(32).padEnd(128, '0') });
      expect(answer.status, method).toBe(200);
    }
    expect(await ask(`/GetQuote?report_data=${overTlsKey.report_data}`)).toMatchObject(keyless);
  });

  it('certifies without evidence', async () => {
    const { ask } = await start(['certificates']);
    for (const method of ['GetTlsKey', 'v1/IssueCert']) {
      expect(await ask(`/${method}`, { usage_ra_tls: true }), method).toMatchObject(keyless);
      expect((await ask(`/${method}`, { subject: 'a' })).json, method).toHaveProperty('key');
    }
  });

  it('is different from one that has it', async () => {
    const { ask } = await start(['keys', 'insecure-evidence', 'certificates']);
    expect((await ask('/Attest', overTlsKey)).status).toBe(200);
    expect((await ask('/GetTlsKey', { usage_ra_tls: true })).status).toBe(200);
  });

  it('limits the user data of an enclave too', async () => {
    const { ask } = await start(['insecure-evidence'], {
      default: { core: { simulator: { machine: 'nitro-enclave' } } },
    });
    const { report_data: user_data } = overTlsKey;
    expect(await ask('/GetAttestation', { user_data })).toMatchObject(keyless);
    expect(await ask(`/GetAttestation?user_data=${user_data}`)).toMatchObject(keyless);
    expect((await ask('/GetAttestation?user_data=0x12')).json).toHaveProperty('document');
  });
});

describe('a challenge', () => {
  const challenge = hex(bootstrapReportData(Uint8Array.of(1), Uint8Array.of(2)));
  const tagged = createHash('sha512').update('dstack-challenge:').update(challenge, 'hex').digest('hex');
  const attested = ({ attestation }: { attestation?: unknown }): string =>
    hex(decodeAttestation(Buffer.from(String(attestation), 'hex')).stack.reportData);

  it.each(['challenge', 'insecure-evidence'])('is tagged by the agent on a socket for %s', async (group) => {
    const { ask, path } = await start([group]);
    for (const Client of [DstackClient, DstackClientV1])
      expect(attested(await new Client(path).answerChallenge(challenge))).toBe(tagged);
    for (const method of ['/Attest', '/v0/Attest', '/v1/Attest']) {
      expect(attested((await ask(method, { challenge })).json)).toBe(tagged);
      expect((await ask(method, { challenge, report_data: challenge })).json['error']).toContain('must be empty or');
      expect((await ask(method, { challenge: `${challenge}00` })).json['error']).toContain('at most 64');
    }
    expect((await ask('/v1/Attest', { challenge, gpu_challenge: '01'.repeat(32) })).json['error']).toContain(
      'not both',
    );
  });

  it('is all that its own group attests, so no root can be passed off there', async () => {
    const { ask } = await start(['challenge']);
    for (const method of ['/Attest', '/v0/Attest', '/v1/Attest'])
      for (const body of [{ report_data: challenge }, {}])
        expect((await ask(method, body)).json['error']).toContain('attests nothing else');
    for (const method of ['/GetQuote', '/GetAttestation', '/v1/AttestGpu', '/GetKey'])
      expect(await ask(method, {})).toMatchObject(REFUSED);
  });

  it('takes no right from another group, and works in GetQuote', async () => {
    const { ask } = await start(['challenge', 'insecure-evidence']);
    expect((await ask('/Attest', { report_data: '12' })).status).toBe(200);
    for (const { json } of [await ask('/GetQuote', { challenge }), await ask(`/GetQuote?challenge=${challenge}`)])
      expect(json['report_data']).toBe(tagged);
  });
});

describe('what such a socket shows of itself', () => {
  it('reflection: its methods, and their messages', async () => {
    const { path } = await start(['Sign', 'Version']);
    const nodeOptions = { createConnection: () => createConnection(path) };
    const client = createClient(ServerReflection, createGrpcTransport({ baseUrl: 'http://localhost', nodeOptions }));
    const file = async (value: string) => {
      const messageRequest = { case: 'fileContainingSymbol', value } as const;
      const asked = async function* () {
        yield { messageRequest };
      };
      for await (const { messageResponse } of client.serverReflectionInfo(asked())) {
        if (messageResponse.case !== 'fileDescriptorResponse') return null;
        return fromBinary(FileDescriptorProtoSchema, messageResponse.value.fileDescriptorProto[0] ?? new Uint8Array());
      }
      return null;
    };
    const shown = await file(GuestAgent.typeName);
    expect(shown?.service.flatMap(({ method }) => method.map(({ name }) => name))).toEqual(['Sign', 'Version']);
    expect(shown?.messageType.map(({ name }) => name)).toEqual(['SignRequest', 'SignResponse', 'WorkerVersion']);
    expect(await file(`${GuestAgent.typeName}.GetKey`)).toBeNull();
    expect(await file(GuestAgent.method.getKey.input.typeName)).toBeNull();
  });

  it('OpenAPI: its paths, and their schemas', async () => {
    const { ask } = await start(['GetKey']);
    const { json } = await ask('/openapi.json');
    const { paths, components } = json as Record<'paths' | 'components', Record<string, object>>;
    expect(Object.keys(paths)).toEqual(['/GetKey', '/v0/GetKey', '/v1/GetKey']);
    const schemas = Object.keys(components['schemas'] ?? {});
    expect(schemas.filter((name) => /Quote|Tls|Sign/.test(name))).toEqual([]);
    expect(schemas).toContain('Error');
  });
});

describe('the configuration', () => {
  const configured = (methods: readonly string[]) => () =>
    agentDirectory().config({ sockets: [{ address: 'unix:/run/a.sock', methods }] });

  it('knows every method of both generations', () => {
    const served = [...GuestAgent.methods, ...DstackGuest.methods, ...SpiffeWorkloadAPI.methods].map(
      ({ name }) => name,
    );
    expect([...GUEST_METHODS].toSorted()).toEqual([...new Set(served)].toSorted());
  });

  it('refuses a misspelt method, and names its place', () => {
    expect(configured(['insecure-evidence', 'GetQoute'])).toThrow(/sockets\.0\.methods\.1: .*GetQuote/);
    expect(configured([])).toThrow(/sockets\.0\.methods/);
  });
});
