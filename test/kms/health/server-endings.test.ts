import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { ServiceEndings } from '../../../src/policy-service/service-endings.ts';
import { serverEndings } from '../../../src/kms/health/tls-chain.ts';
import { readDatabaseUrl } from '../../../src/policy-service/database/database-url.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { metricsText } from '../../../src/lib/metrics/metric.ts';
import { leadOf } from '../../../src/lib/x509/ending.ts';
import { authority, issuedBy } from '../../support/chain/authorities.ts';
import { type TestCertificate, testKey } from '../../support/mini-ca.ts';

const [HOUR, DAY, SOON, FAR] = [3_600, 86_400, 1_900_000_000, 4_102_444_800];

it.each([
  ['google-list', 7 * DAY, 42 * HOUR],
  ['intel-collateral', 30 * DAY, 7 * DAY],
  ['database-certificate', 397 * DAY, 14 * DAY],
  ['policy-certificate', DAY, 6 * HOUR],
  ['database-certificate', 25, 900],
] as const)('%s of %i s warns %i s ahead', (kind, lifetime, lead) => expect(leadOf({ kind, lifetime })).toBe(lead));

const ROOT = authority('root');
const BETWEEN = authority('between', { issuer: ROOT });
const LEAF = issuedBy(BETWEEN, 'localhost');

it.each<[string, TestCertificate[], TestCertificate[], (number | null)[]]>([
  [
    'a cross-signature above the CA',
    [LEAF, BETWEEN, authority('root', { issuer: authority('old'), notAfter: SOON })],
    [ROOT],
    [FAR, FAR, FAR],
  ],
  ['a spare that is not in use', [LEAF, BETWEEN], [authority('spare', { notAfter: SOON }), ROOT], [FAR, FAR, FAR]],
  ['a pinned intermediate', [LEAF, BETWEEN], [authority('between', { issuer: ROOT, notAfter: SOON })], [FAR, SOON]],
  ['a later copy of the pinned CA', [LEAF, BETWEEN, ROOT], [authority('root', { notAfter: SOON })], [FAR, FAR, SOON]],
  ['a certificate that is its own pin', [ROOT], [ROOT], [FAR]],
  ['a CA that only has the same name', [LEAF, BETWEEN], [authority('root', { key: testKey('other') })], [null]],
])('the ends of a server with %s', (_, shown, anchors, ends) => {
  const read = (all: TestCertificate[]): X509Certificate[] => all.map(({ der }) => new X509Certificate(der));
  const found = serverEndings('policy', '', { chain: read(shown), isVerified: false }, read(anchors));
  expect(found.map(({ end }) => end)).toEqual(ends);
});

it.each([
  ['refuses TLS', 'N'],
  ['speaks something else after its yes', 'S'],
])('a database server that %s has an unknown end, which is a concern', async (_, answer) => {
  const server = createServer((socket) =>
    socket
      .on('error', () => undefined)
      .on('data', (bytes) => socket.write(bytes.length === 8 ? answer : 'no TLS here')),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const database = readDatabaseUrl(`postgresql://127.0.0.1:${port}/policy?sslmode=verify-full&sslrootcert=system`);
  const endings = new ServiceEndings({ own: () => [], database, clock: () => SOON, log: SILENT });
  endings.look('look');
  await expect
    .poll(() => endings.concerns(), { timeout: 20_000 })
    .toEqual([{ concern: 'database-certificate-unknown' }]);
  expect(metricsText(endings.metrics())).toContain('dstack_end_unknown{kind="database-certificate",of="server 1"} 1\n');
});
