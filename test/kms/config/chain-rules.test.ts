import { expect, it } from 'vitest';
import { configOfOptions } from '../../../src/cli/chain/config-of-options.ts';
import { parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { authority, pem } from '../../support/chain/authorities.ts';

const CONTRACT = { kms_contract: 'ab'.repeat(20), chain_id: 1 };
const WAIVERS = ['insecure_allow_http', 'insecure_allow_public_cas', 'insecure_allow_few_providers'] as const;
const [HTTP, PUBLIC_CAS, FEW] = WAIVERS;
const pinned = (name: string, ca = name) => ({ url: `https://${name}.example/secret`, ca: pem(authority(ca)) });
const [A, B, C] = [pinned('a'), pinned('b'), pinned('c')];

/** Why a KMS refuses these providers; empty if it takes them. */
function refusal(chain: object, waivers: readonly string[] = []): string {
  const named = Object.fromEntries(waivers.map((name) => [name, true]));
  const auth_api = { type: 'chain', ...named, chain: { ...CONTRACT, ...chain } };
  try {
    parseKmsConfig({ core: { admin: { auth_token_hash: 'ab'.repeat(32) }, auth_api } }, 'kms.toml');
    return '';
  } catch (error) {
    return messageChain(error);
  }
}

it.each<[string, object]>([
  ['three with CAs of their own', { rpc_urls: [A, B, C] }],
  ['four, of which two share a CA', { rpc_urls: [A, B, C, pinned('d', 'a')] }],
  ['one on loopback', { rpc_urls: ['http://127.0.0.1:8545'] }],
  ['several on loopback', { rpc_urls: ['http://localhost:1', 'https://localhost:2'] }],
  ['two beside one on loopback', { rpc_urls: [A, B, 'http://localhost'] }],
])('takes %s', (_, chain) => {
  expect(refusal(chain)).toBe('');
});

it.each<[string, object, string, readonly string[]]>([
  ['one provider', { rpc_urls: [A] }, 'one provider alone', [FEW]],
  ['two providers', { rpc_urls: [A, B] }, '2 of 2 leaves no provider spare', [FEW]],
  ['one beside one on loopback', { rpc_urls: [A, 'http://localhost'] }, 'no provider spare', [FEW]],
  ['a quorum of all', { rpc_urls: [A, B, C], quorum: 3 }, '3 of 3 leaves no provider spare', [FEW]],
  ['one without a CA', { rpc_urls: [A, B, C.url] }, 'any public CA can vouch for https://c.example. ', [PUBLIC_CAS]],
  [
    'one CA for a quorum',
    { rpc_urls: [A, B, pinned('c', 'a')] },
    'https://a.example, https://c.example,',
    [PUBLIC_CAS],
  ],
  ['plain HTTP', { rpc_urls: [A, B, 'http://c.example/secret'] }, 'answers of http://c.example. ', [HTTP]],
  ['all at once', { rpc_urls: [A.url, 'http://b.example'] }, 'no provider spare', WAIVERS],
])('takes %s only by the names of that choice', (_, chain, cause, needed) => {
  const text = refusal(chain);
  expect(text).toContain(cause);
  expect(text).not.toContain('secret');
  expect(WAIVERS.filter((name) => text.includes(name))).toEqual(needed);
  expect(refusal(chain, needed)).toBe('');
  for (const missing of needed) {
    const others = WAIVERS.filter((name) => name !== missing);
    expect(refusal(chain, others)).toContain(missing);
  }
});

it.each(['https://a.example:8443', 'https://A.example./other', 'http://a.example'])(
  'gives a host no second vote as %s, whatever is waived',
  (url) => {
    expect(refusal({ rpc_urls: [A, B, url] }, WAIVERS)).toContain('a.example is listed twice');
  },
);

it("a command takes one provider of its user's choice, but none over plain HTTP", () => {
  const config = (url: string) => configOfOptions({ rpcUrl: [url], contract: `0x${'ab'.repeat(20)}`, chainId: 1 }, {});
  expect(config(A.url)).toMatchObject({ quorum: 1 });
  expect(() => config('http://a.example/secret')).toThrow(/^http:\/\/a.example is plain http/);
});
