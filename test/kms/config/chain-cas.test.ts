import { X509Certificate } from 'node:crypto';
import { rootCertificates } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { chainOf, chainTable } from '../../../src/kms/config/chain-config.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { sharedCa } from '../../../src/kms/config/shared-ca.ts';
import { readToml } from '../../../src/lib/config/toml.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { authority, issuedBy, pem, SERVER_KEY } from '../../support/chain/authorities.ts';

const CONTRACT = { kms_contract: 'ab'.repeat(20), chain_id: 1 };
const [A, B, C] = [authority('A'), authority('B'), authority('C')];
const publicRoot = (name: string): string =>
  rootCertificates.find((root) => new X509Certificate(root).subject.endsWith(`CN=${name}`)) ?? expect.unreachable(name);
const [X1, X2] = [publicRoot('ISRG Root X1'), publicRoot('ISRG Root X2')];
const [R1, R4, AMAZON] = [publicRoot('GTS Root R1'), publicRoot('GTS Root R4'), publicRoot('Amazon Root CA 1')];

describe('the setting', () => {
  const parse = (entry: object) =>
    completedConfig(
      {
        core: {
          auth_api: { type: 'chain', insecure_allow_few_providers: true, chain: { ...CONTRACT, rpc_urls: [entry] } },
        },
      },
      'test',
    ).authApi;

  it('may be pasted into an entry with indentation and Windows line ends, and needs no API key', () => {
    const pasted = `${X1}\n# The spare\n${X2}\n`.replaceAll('\n', '\r\n    ');
    const toml = `rpc_urls = [\r\n  { url = "https://a.example", ca = """\r\n    ${pasted}""" },\r\n  "https://b.example",\r\n]`;
    const config = chainOf(chainTable.parse({ ...CONTRACT, ...(readToml(toml) as object) }));
    const pems = [X1, X2].map((root) => certificatePem(new X509Certificate(root).raw));
    expect([config.providerCas, config.providerKeys]).toEqual([new Map([['https://a.example', pems]]), new Map()]);
  });

  it('takes every root that Node knows', () => {
    for (const ca of rootCertificates)
      expect(parse({ url: 'https://a.example', ca })).toHaveProperty('providerCas.size', 1);
  });

  it.each([
    [{ ca: pem(issuedBy(A, 'a.example'), A) }, "rpc_urls.0.ca: certificate number 1 is no CA's"],
    [{ ca: '' }, 'rpc_urls.0.ca: must be the text of one or more certificates'],
    [{ ca: '/etc/ssl/certs/ISRG_Root_X1.pem' }, 'not the name of a file'],
    [{ ca: pem(A) + String(SERVER_KEY.export({ type: 'pkcs8', format: 'pem' })) }, 'holds a private key'],
    [{ ca: rootCertificates.join('\n') }, 'more than 16'],
    [{ url: 'http://localhost/secret' }, 'rpc_urls.0.ca: needs an https:// address'],
    [{ url: 'https://a.example/{key}' }, 'neither key_env nor key_file'],
    [{ headers: { authorization: 'secret' } }, 'neither key_env nor key_file'],
  ])('is refused with its cause (%#)', (change, cause) => {
    const parsing = () => parse({ url: 'https://a.example/secret', ca: pem(A), ...change });
    expect(parsing).toThrow(cause);
    expect(parsing).not.toThrow(/secret|[\w+/]{64}/);
  });
});

describe('one CA can vouch for a quorum', () => {
  /** Each is the `ca` of an endpoint, or the URL of one that pins A. @returns the letters of the endpoints that share a CA */
  const sharing = (entries: readonly string[], quorum?: number): string => {
    const rpc_urls = entries.map((ca, index) => {
      const url = `https://${'abcde'[index]}.example`;
      return ca.startsWith('http') ? { url: ca, ca: pem(A) } : { url, ca };
    });
    const origins = sharedCa(chainOf(chainTable.parse({ ...CONTRACT, rpc_urls, quorum }))) ?? [];
    return origins.map((origin) => origin.charAt('https://'.length)).join('');
  };
  const below = (name: string, issuer = A): string => pem(authority(name, { issuer }));

  it.each<[string, string[], string]>([
    ['three organisations', [X1 + X2, R1 + R4, AMAZON], ''],
    ['one root twice', [X1, AMAZON, X1], 'ac'],
    ['two roots of ISRG', [X1, X2, AMAZON], 'ab'],
    ['two roots of Google', [X1, R1, R4], 'bc'],
    ['a spare that another endpoint pins', [X1 + R1, R4, AMAZON], 'ab'],
    [
      'two organisations of one owner',
      [publicRoot('Starfield Services Root Certificate Authority - G2'), X1, AMAZON],
      '',
    ],
    ['one key under two names', [pem(A), pem(B), pem(authority('renamed', { key: A.key }))], 'ac'],
    ['a root and its intermediate', [pem(A), below('R1'), pem(C)], 'ab'],
    ['two intermediates of one root', [below('R1'), below('R2'), pem(C)], 'ab'],
    ['loopback', ['https://localhost', 'https://127.0.0.1', pem(A)], ''],
    ['a single endpoint', [pem(A)], 'a'],
    ['two of five', [X1, X2, R1, R4, AMAZON], ''],
  ])('with %s', (_, entries, expected) => {
    expect(sharing(entries)).toBe(expected);
  });

  it('unless the quorum is higher than its share', () => {
    expect([sharing([X1, X2, R1], 3), sharing([X1, X2, X1], 3)]).toEqual(['', 'abc']);
  });
});
