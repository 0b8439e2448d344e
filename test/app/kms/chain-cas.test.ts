// A KMS whose providers have CAs of their own, with real TLS between them.
import { writeFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect, it, vi } from 'vitest';
import { tryPolicy } from '../../../src/cli/kms/check/policy.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { authority, issuedBy, pem, trustPublicly } from '../../support/chain/authorities.ts';
import { forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { route, tlsProvider } from '../../support/chain/tls-providers.ts';
import { cleanups } from '../../support/cleanups.ts';
import { attestedClient, machineOf, testApp } from '../../support/development-kms.ts';
import { post } from '../../support/kms/onboard-client.ts';
import { Replica } from '../../support/kms/replica.ts';
import { chainGovernance } from '../../support/kms/rotation.ts';
import type { TestCertificate } from '../../support/mini-ca.ts';
import { TlsClient } from '../../support/tls-client.ts';

const APP = testApp('pinned providers');
const API_KEY = 'k3y-0f-the-provider';
const NAMES = ['a.example', 'b.example', 'c.example'] as const;
const [A, B, C, PUBLIC, NEXT] = [
  authority('A'),
  authority('B'),
  authority('C'),
  authority('public'),
  authority('next'),
];
const SOON = { timeout: 40_000, interval: 250 };

/** A KMS with keys, and a chain that allows it and the application. */
async function setUp(core: Record<string, unknown> = {}) {
  vi.stubEnv('PROVIDER_KEY', API_KEY);
  const kms = await Replica.onboarding([APP], { core });
  const root = await kms.makeKeys();
  const owner = await chainGovernance(kms.workspace.policyFile, APP);
  await owner.register(await kms.newest());
  const { chain } = owner.authApi as { chain: { rpc_urls: [string] } };
  const node = await startProxy(forwardTo(chain.rpc_urls[0]));
  cleanups.push(async () => node.stop());
  const pinning = (...cas: (TestCertificate | null)[]) => {
    const rpc_urls = NAMES.map((name, index) => {
      const ca = cas[index];
      return { url: `https://${name}/v2/{key}`, key_env: 'PROVIDER_KEY', ...(ca && { ca: pem(ca) }) };
    });
    const waiver = cas.includes(null) && { insecure_allow_public_cas: true };
    return { ...core, auth_api: { type: 'chain', ...waiver, chain: { ...chain, rpc_urls } } };
  };
  const restartWith = async (...cas: (TestCertificate | null)[]): Promise<void> => {
    kms.core = pinning(...cas);
    await kms.start();
  };
  return { kms, root, key: await kms.key(APP), nodeUrl: node.url, pinning, restartWith };
}

it('one server with a certificate for all names gets a key only where its CA counts for a quorum', async () => {
  trustPublicly(PUBLIC);
  // Otherwise the KMS would refuse to serve at all, and the application would not get to ask.
  const { kms, key, nodeUrl, restartWith } = await setUp({ insecure_skip_self_authorization: true });
  const server = await tlsProvider(nodeUrl, issuedBy(PUBLIC, ...NAMES));
  await route(Object.fromEntries(NAMES.map((name) => [name, server])));

  await restartWith(A, B, C);
  await expect(kms.key(APP)).rejects.toThrow(/no quorum.*not from a pinned CA, and names the issuer "public"/);
  expect(server.received).toBe('');

  // The setting that names the weak choice lets a KMS with such providers start again, with its root.
  await restartWith(null, null, null);
  expect(await kms.key(APP)).toEqual(key);

  // The endpoint that accepts the server has a connection and a session with it, which must serve no other.
  server.received = '';
  await restartWith(null, B, C);
  for (let round = 0; round < 2; round++) await expect(kms.key(APP)).rejects.toThrow('no quorum (2 of 3)');
  expect(new Set(server.received.match(/\w\.example/g))).toEqual(new Set(['a.example']));

  server.show(issuedBy(B, ...NAMES));
  await restartWith(A, B, C);
  server.received = '';
  for (let round = 0; round < 2; round++) await expect(kms.key(APP)).rejects.toThrow('no quorum (2 of 3)');
  expect(new Set(server.received.match(/\w\.example/g))).toEqual(new Set(['b.example']));
});

it('providers change their CAs: the KMS warns and can be replaced, and without a quorum only a backup helps', async () => {
  const identities = await Promise.all([generateX25519Identity(), generateX25519Identity()]);
  const holders = await Promise.all(
    identities.map(async (one, index) => ({ name: `h${index}`, recipient: await identityToRecipient(one) })),
  );
  const { kms, root, key, nodeUrl, pinning, restartWith } = await setUp({ backup: { threshold: 2, holders } });
  const providerOf = (ca: TestCertificate, name: string) => tlsProvider(nodeUrl, issuedBy(ca, name));
  const [a, b, c] = await Promise.all([providerOf(A, NAMES[0]), providerOf(B, NAMES[1]), providerOf(C, NAMES[2])]);
  await route({ [NAMES[0]]: a, [NAMES[1]]: b, [NAMES[2]]: c });
  const aboutPins = async () => (await kms.complaints()).filter((text) => text.includes('pinned'));
  await restartWith(A, B, C);
  expect([await kms.key(APP), await aboutPins()]).toEqual([key, []]);
  writeFileSync(kms.path('backup.json'), String((await kms.call('CreateBackup'))['backup']));

  a.show(issuedBy(NEXT, NAMES[0]));
  const cause = `https://a.example: no answer (the server's certificate is not from a pinned CA, and names the issuer "next")`;
  const afterRelease = async () => (expect(await kms.key(APP)).toEqual(key), aboutPins());
  await expect.poll(afterRelease, SOON).toEqual([expect.stringMatching(/^warning /)]);
  const check = await tryPolicy(completedConfig({ core: kms.core }, 'test'));
  expect([check.status, check.says, ...(await aboutPins())]).toEqual([
    'warning',
    expect.stringContaining(cause),
    expect.stringContaining(cause),
  ]);
  expect(JSON.stringify([check, await kms.complaints()])).not.toContain(API_KEY);

  // The rule of DstackKmsChainEndpointFailing, between two scrapes.
  const client = new TlsClient(kms.port);
  cleanups.push(async () => client.close());
  const scrape = async (): Promise<(counter: string, name: string) => number> => {
    const text = String((await client.get('/metrics')).body);
    return (counter, name) =>
      Number(new RegExp(`chain_${counter}_total{endpoint="https://${name}"} (\\d+)`).exec(text)?.[1]);
  };
  const before = await scrape();
  const failing = async (): Promise<string[]> => {
    await kms.key(APP);
    const now = await scrape();
    const rise = (counter: string, name: string): number => now(counter, name) - before(counter, name);
    return NAMES.filter((name) => rise('failures', name) / Math.max(rise('requests', name), 0.001) > 0.15);
  };
  await expect.poll(failing, SOON).toEqual(['a.example']);

  const joined = await kms.join(pinning(NEXT, B, C));
  expect(await joined.key(APP)).toEqual(key);
  await joined.stop();

  const application = await attestedClient(kms.port, machineOf(APP));
  cleanups.push(async () => application.close());
  b.show(issuedBy(PUBLIC, NAMES[1]));
  const refusal = async () => (await application.call('GetKey', { name: 'a' })).json()['error'];
  await expect.poll(refusal, SOON).toContain('no quorum (2 of 3)');
  const late = kms.sibling({ ...pinning(NEXT, PUBLIC, C), expected_root: root });
  await late.start();
  const { body } = await post(late.port, 'Onboard', { source_url: kms.url, domain: 'localhost' });
  expect(body['error']).toContain('no quorum (2 of 3)');

  const [measurement] = (JSON.parse(kms.policy) as { kms: { mrAggregated: [string] } }).kms.mrAggregated;
  const trust = ['--collateral', kms.path('collateral.json'), '--root', kms.path('tdx-root.pem')];
  const restore = ['kms', 'restore', `127.0.0.1:${late.port}`, '--backup', kms.path('backup.json'), '-i', '-'];
  let last = { status: null as number | null, stderr: '' };
  for (const input of identities) last = await dstack([...restore, '--measurement', measurement, ...trust], { input });
  expect(last.status, last.stderr).toBe(0);
  expect(await late.finish()).toBe(true);
  expect(await late.key(APP)).toEqual(key);
}, 180_000);
