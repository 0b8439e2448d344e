// The programs in libraries/ know one SPIFFE library each, and nothing of dstack. Their arguments are three files: the
// X.509-SVID of a peer, one from another KMS with the same trust domain, and a token of the peer. For each check they
// print its name, and then the SPIFFE ID or "refused:" and the reason.
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';

const BUILT = join(import.meta.dirname, '../../../build/interop/spiffe');
const LIBRARIES = [
  ['go-spiffe', join(BUILT, 'go'), []],
  ['py-spiffe', join(BUILT, 'python/venv/bin/python'), [join(import.meta.dirname, 'libraries/python/main.py')]],
  ['java-spiffe', 'java', ['-cp', `${BUILT}/java/target/classes:${BUILT}/java/target/dependency/*`, 'Main']],
] as const;

const fleet = new IdentityFleet();
const foreign = new IdentityFleet();
let own: FleetMember, peer: FleetMember, files: string[];

beforeAll(async () => {
  await Promise.all([fleet.start(3600), foreign.start(3600)]);
  own = await fleet.add('payments');
  peer = await fleet.add('orders');
  const impostor = await foreign.add('orders');
  files = [join(peer.directory, 'svid.pem'), join(impostor.directory, 'svid.pem'), peer.tokenFile];
  await vi.waitUntil(() => files.every((file) => existsSync(file)), 30_000);
});

afterAll(() => Promise.all([fleet.stop(), foreign.stop()]));

it.each(LIBRARIES)('%s fetches and validates both kinds of SVID', async (_, command, args) => {
  const env = { ...process.env, SPIFFE_ENDPOINT_SOCKET: `unix://${own.dstackSock}` };
  const { stdout } = await promisify(execFile)(command, [...args, ...files], { env, timeout: 35_000 });
  const outcomes = [...stdout.matchAll(/^(\S+) (.*)$/gm)].map(([, name, outcome]) => [name, outcome]);
  expect(Object.fromEntries(outcomes)).toEqual({
    'own-x509': own.spiffeId,
    'peer-x509': peer.spiffeId,
    'foreign-x509': expect.stringMatching(/^refused: /),
    'own-jwt-local': own.spiffeId,
    'own-jwt-agent': own.spiffeId,
    'wrong-audience-local': expect.stringMatching(/^refused: .*audience/i),
    'wrong-audience-agent': expect.stringMatching(/^refused: .*the token is for another audience/),
    'peer-jwt-local': peer.spiffeId,
    'peer-jwt-agent': peer.spiffeId,
  });
});
