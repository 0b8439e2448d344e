import { createPrivateKey, X509Certificate } from 'node:crypto';
import { createConnection } from 'node:net';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';
import { call, startAgent } from '../../support/running-agent.ts';
import { first, WITH_HEADER, workloadApiOn } from '../../support/workload-api-client.ts';

const fleet = new IdentityFleet();
let member: FleetMember;

beforeAll(async () => {
  await fleet.start(3600);
  member = await fleet.add('member');
});
afterAll(() => fleet.stop());

const getSvid = async (socket: string, request = {}) => (await call(socket, 'http://localhost/GetSvid', request)).json;

it("gives the Workload API's SVID as PEM, with its key, its CAs, its name and its end", async () => {
  const response = await getSvid(member.dstackSock);
  const certificate = new X509Certificate(String(response['certificate']));
  expect(certificate.checkPrivateKey(createPrivateKey(String(response['key'])))).toBe(true);
  expect(certificate.verify(new X509Certificate(String(response['bundle'])).publicKey)).toBe(true);
  expect(certificate.subjectAltName).toContain(`URI:${member.spiffeId}`);
  expect(response).toMatchObject({
    spiffe_id: member.spiffeId,
    expires_at: certificate.validToDate.getTime() / 1000,
    renewal_error: '',
    renewal_code: '',
  });
  const { svids } = await first(workloadApiOn(member.dstackSock).fetchX509SVID({}, WITH_HEADER));
  expect(svids.map(({ x509Svid }) => Buffer.from(x509Svid))).toEqual([certificate.raw]);
  expect(await getSvid(member.dstackSock, { without_key: true })).toEqual({ ...response, key: '' });
});

it('gives the same by Connect, gRPC and gRPC-Web', async () => {
  const { key, certificate, bundle, expires_at: end } = await getSvid(member.dstackSock);
  const nodeOptions = { createConnection: () => createConnection(member.dstackSock) };
  const options = { baseUrl: 'http://localhost', nodeOptions };
  for (const transport of [
    createConnectTransport({ ...options, httpVersion: '1.1' }),
    createGrpcWebTransport({ ...options, httpVersion: '1.1' }),
    createGrpcTransport(options),
  ])
    expect(await createClient(GuestAgent, transport).getSvid({})).toMatchObject({
      key,
      certificate,
      bundle,
      spiffeId: member.spiffeId,
      expiresAt: BigInt(Number(end)),
    });
});

it('is on a restricted socket only with the group `identity`', async () => {
  expect(await getSvid(member.identitySock)).toEqual(await getSvid(member.dstackSock));
  for (const socket of [member.tokensSock, member.keysSock, member.evidenceSock])
    expect(await getSvid(socket), socket).toMatchObject({ code: 'UNAUTHORIZED' });
});

it('needs a KMS', async () => {
  const { directory } = await startAgent({}, {}, { engineSocket: '/nonexistent/docker.sock' });
  expect(await getSvid(directory.dstackSock)).toMatchObject({ code: 'UNSUPPORTED_PLATFORM' });
});
