import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import type { AdminPlace } from '../../../../src/cli/shared/admin/admin-client.ts';
import { adminAuthority } from '../../../../src/cli/shared/admin/admin-trust.ts';
import { p256KeyToPem } from '../../../../src/lib/crypto/p256-pem.ts';
import { generateRootKeys } from '../../../../src/kms/roots/generate-keys.ts';
import { NO_DSTACK_EXTENSIONS, SPECIAL_USAGE } from '../../../../src/lib/x509/dstack-extensions.ts';
import { issueCertificate } from '../../../../src/lib/x509/issue.ts';
import { certificatePem } from '../../../../src/lib/x509/pem.ts';
import { issueRootLinks } from '../../../../src/lib/x509/root-links.ts';
import { defaultValidity } from '../../../../src/lib/x509/validity.ts';
import { NOW } from '../../../support/development-kms.ts';
import { eitherCall } from '../../../support/kms/either-call.ts';

const folder = mkdtempSync(join(tmpdir(), 'admin-trust-'));
afterAll(() => rmSync(folder, { recursive: true }));
const [own, other] = [generateRootKeys(randomBytes, NOW), generateRootKeys(randomBytes, NOW)];
const rootCa = join(folder, 'root-ca.crt');
writeFileSync(rootCa, own.rootCa.certificatePem);

interface Case extends Partial<Pick<AdminPlace, 'token' | 'rootCa' | 'warn'>> {
  readonly links?: readonly string[];
  readonly issuer?: typeof own;
  readonly usage?: string | null;
  readonly name?: string;
  readonly user?: string;
  readonly message?: object;
}

/** @returns "sent", or why the server got no request */
async function outcome({
  issuer = own,
  usage = SPECIAL_USAGE.kmsRpc,
  name = 'localhost',
  user = '',
  message = {},
  links = [],
  ...place
}: Case): Promise<string> {
  const leaf = {
    subject: { organization: null, commonName: name },
    spki: own.rpcKey.spki,
    validity: defaultValidity(NOW),
    subjectAltNames: [name],
    extendedKeyUsage: [],
    caPathLength: null,
    // A quote has certificates in PEM.
    dstack: {
      ...NO_DSTACK_EXTENSIONS,
      specialUsage: usage,
      attestation: Buffer.from(`\n${other.tmpCa.certificatePem}`),
    },
  };
  let requests = 0;
  const files = {
    key: p256KeyToPem(own.rpcKey),
    cert: certificatePem(issueCertificate(leaf, issuer.rootCa)) + links.join(''),
  };
  const server = createServer(files, (_, response) => void response.end(`{"requests":${++requests}}`));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close().closeAllConnections());
  const address = `https://${user}localhost:${(server.address() as AddressInfo).port}`;
  const result = await eitherCall({ config: null, address, token: 'secret', ...place })(
    'FetchRootEpochs',
    message,
  ).catch(String);
  return requests > 0 ? 'sent' : String(result);
}

it.each<[string, Case, string]>([
  ['the KMS of --root-ca', { rootCa }, 'sent'],
  ['that KMS at another address than its name', { rootCa, name: 'kms.example' }, 'sent'],
  ["a certificate of the operator's own CA", { rootCa, usage: null }, 'sent'],
  ['one of that CA for another name', { rootCa, usage: null, name: 'other.example' }, 'ALTNAME_INVALID'],
  ['another KMS', { rootCa, issuer: other }, 'is not the KMS of'],
  ['another KMS, also without a token', { rootCa, issuer: other, token: null }, 'is not the KMS of'],
  ['an application of that KMS', { rootCa, usage: SPECIAL_USAGE.appCustom }, 'that of an application'],
  ['an unknown CA', {}, 'name its CA with --root-ca'],
  ['an unknown CA, with a password', { token: null, user: 'admin:secret@' }, 'name its CA'],
  ['an unknown CA, with the token of a source', { token: null, message: { source_token: 'secret' } }, 'name its CA'],
  ['an unknown CA, with a ticket', { token: null, message: { launch_ticket: 'secret' } }, 'name its CA'],
  ['an unknown CA, without any secret', { token: null }, 'sent'],
  ['a file that is no CA', { rootCa: import.meta.filename }, 'is no CA certificate'],
])('an admin command and %s', async (_, given, expected) => {
  const result = await outcome(given);
  expect(result).toContain(expected);
  expect(result).not.toContain('secret');
});

it('plain http carries a secret on loopback only', () => {
  for (const host of ['localhost', '127.0.0.1', '[::1]'])
    expect(adminAuthority(new URL(`http://${host}:8001`), null, true)).toBeNull();
  for (const host of ['192.0.2.1', '127.0.0.1.example', 'localhost.example'])
    expect(() => adminAuthority(new URL(`http://${host}:8001`), null, true)).toThrow('no secret is sent');
  expect(adminAuthority(new URL('http://192.0.2.1:8001'), null, false)).toBeNull();
  expect(() => adminAuthority(new URL('http://localhost'), rootCa, true)).toThrow('needs an https address');
});

it('warns when only a link certificate leads from --root-ca to the KMS', async () => {
  const warnings: string[] = [];
  const warn = (text: string): void => void warnings.push(text);
  expect([await outcome({ rootCa, warn }), warnings]).toEqual(['sent', []]);
  const links = issueRootLinks([own.rootCa, other.rootCa], defaultValidity(NOW));
  expect(await outcome({ rootCa, warn, issuer: other, links })).toBe('sent');
  expect(warnings).toEqual([expect.stringContaining('is a retired root')]);
});
