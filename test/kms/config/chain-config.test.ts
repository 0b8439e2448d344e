import { expect, it } from 'vitest';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { authority, pem } from '../../support/chain/authorities.ts';

const VALID = {
  rpc_urls: ['a', 'b', 'c', 'd'].map((name) => ({ url: `https://${name}.example/secret`, ca: pem(authority(name)) })),
  kms_contract: 'AB'.repeat(20),
  chain_id: 8453,
};
const parse = (chain?: object) => completedConfig({ core: { auth_api: { type: 'chain', chain } } }, 'kms.toml').authApi;

it('defaults to a majority and to finalized blocks', () => {
  expect(parse(VALID)).toMatchObject({ quorum: 3, blockTag: 'finalized', kmsContract: `0x${'ab'.repeat(20)}` });
  expect(() => parse()).toThrow('rpc_urls, kms_contract and chain_id');
});

it('takes a URL that is text as it stands', () => {
  const urls = ['https://localhost:1/${KEY}', 'https://localhost:2/{key}'];
  expect(parse({ ...VALID, rpc_urls: urls })).toMatchObject({ rpcUrls: urls, providerKeys: new Map() });
});

it.each([
  [{ quorum: 2 }, 'from 3 to 4'],
  [{ quorum: 5 }, 'from 3 to 4'],
  [{ rpc_urls: [] }, 'rpc_urls'],
  [{ rpc_urls: ['https://a.example/secret', 'https://A.example:443/other'] }, 'listed twice'],
  [{ rpc_urls: ['wss://a.example/secret'] }, 'not an https URL'],
  [{ rpc_urls: ['https://a.example/x,https://b.example/secret'] }, 'several URLs'],
  [{ rpc_urls: 'https://a.example/secret' }, 'rpc_urls'],
  [{ rpc_urls: [{ url: 'https://{key}.example/secret', key_env: 'K' }] }, 'only in the path'],
  [{ rpc_urls: [{ url: 'https://a.example{key}/secret', key_env: 'K' }] }, 'only in the path'],
  [{ rpc_urls: [{ url: 'https://secret:{key}@a.example', key_env: 'K' }] }, 'only in the path'],
  [{ rpc_urls: [{ url: 'https://a.example/secret%{key}', key_env: 'K' }] }, 'only in the path'],
  [{ rpc_urls: [{ url: 'https://a.example/secret', key_env: 'K' }] }, 'no {key}'],
  [{ rpc_urls: [{ url: 'https://a.example/{key}' }] }, 'neither key_env nor key_file'],
  [{ rpc_urls: [{ url: 'https://a.example/{key}', key_env: 'a-secret' }] }, 'name of a variable'],
  [{ rpc_urls: [{ url: 'https://a.example/{key}', key_env: 'K', key_file: '/k' }] }, 'both'],
  [{ rpc_urls: [{ url: 'https://a.example/{key}', key_file: 'secret' }] }, 'absolute path'],
  [{ rpc_urls: [{ url: 'https://a.example', key_env: 'K', headers: { Host: '{key}' } }] }, 'a header must be'],
  [{ kms_contract: '0x12' }, 'kms_contract'],
  [{ block_tag: 'pending' }, 'block_tag'],
])('refuses %j without quoting an access key', (change, text) => {
  expect(() => parse({ ...VALID, ...change })).toThrow(text);
  expect(() => parse({ ...VALID, ...change })).toThrow(/^(?![^]*secret)/);
});
