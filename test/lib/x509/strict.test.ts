import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import {
  issueAppCa,
  issueAppLeaf,
  issueKmsRpc,
  issueRaClient,
  issueRootCa,
  issueTempCa,
} from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { directoryKey, directoryText } from '../../support/x509/recorded-kms.ts';
import { requireProgram } from '../../support/require-program.ts';

const cwd = mkdtempSync(join(tmpdir(), 'strict-'));
beforeEach((context) => requireProgram(context, 'openssl'));
afterAll(() => rmSync(cwd, { recursive: true }));

function openssl(args: string, files: Readonly<Record<string, string>>): string {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  return execFileSync('openssl', args.split(' '), { cwd, encoding: 'utf8', stdio: 'pipe' });
}

const VERIFY = 'verify -x509_strict -check_ss_sig -no_check_time -no-CApath -CAfile trusted';
const OK = 'leaf: OK\n';
const validity = defaultValidity(1_800_000_000);
const key = directoryKey('root-ca.key');
const common = { spki: randomP256Key(randomBytes).spki, attestation: Buffer.from('evidence'), validity };
const foreignRoot = (): string =>
  openssl('req -x509 -key key -subj /CN=root -addext keyUsage=critical,keyCertSign', { key: p256KeyToPem(key) });

describe.each([
  ['our root', () => certificatePem(issueRootCa(key, validity))],
  ['a root of upstream dstack', () => directoryText('root-ca.crt')],
  ['a root with a SHA-1 key identifier', foreignRoot],
])('openssl verify -x509_strict under %s', (_, makeRoot) => {
  it('accepts the certificate of the KMS', () => {
    const trusted = makeRoot();
    const root = loadCertificateAuthority(trusted, key);
    const leaf = certificatePem(issueKmsRpc({ ...common, domain: 'kms.example' }, root));
    expect(openssl(`${VERIFY} -purpose sslserver leaf`, { trusted, leaf })).toBe(OK);
  });

  it.each(['app', ''])('accepts leaves named %j, and tells two App CAs apart', (commonName) => {
    const trusted = makeRoot();
    const root = loadCertificateAuthority(trusted, key);
    const cas = [1, 2].map((id) =>
      issueAppCa(randomP256Key(randomBytes), Buffer.alloc(20, id), validity, root, ['kms.example']),
    );
    const both = cas.map((ca) => ca.certificatePem).join('');
    const names = { subject: { organization: null, commonName }, subjectAltNames: ['app.example'] };
    for (const ca of cas) {
      const leaf = certificatePem(
        issueAppLeaf({ ...common, ...names, serverAuth: true, clientAuth: true, appId: null, appInfo: null }, ca),
      );
      expect(openssl(`${VERIFY} -untrusted both leaf`, { trusted, both, leaf })).toBe(OK);
      expect(openssl(`${VERIFY} -partial_chain leaf`, { trusted: both, leaf })).toBe(OK);
    }
  });
});

it('openssl verify -x509_strict accepts a client certificate', () => {
  const trusted = certificatePem(issueTempCa(key, validity));
  const leaf = certificatePem(issueRaClient(common, loadCertificateAuthority(trusted, key)));
  expect(openssl(`${VERIFY} -purpose sslclient leaf`, { trusted, leaf })).toBe(OK);
});
