import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { stringify } from 'smol-toml';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import { dstack } from '../../../support/bin/run-dstack.ts';
import { authority, issuedBy, pem, trustPublicly } from '../../../support/chain/authorities.ts';
import { steppedPolicy } from '../../../support/chain/machines.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';
import { route, tlsProvider } from '../../../support/chain/tls-providers.ts';
import { type TestCertificate, testKey } from '../../../support/mini-ca.ts';
import { scratch } from '../../../support/native/addon.ts';
import { blocksOf } from '../../../support/page.ts';
import { requireProgram } from '../../../support/require-program.ts';

let node: TestChain;
beforeAll(async () => void (node = await startTestChain()));
afterAll(() => node.stop());

const [OLD_ROOT, ROOT, SPARE] = [authority('Old Root'), authority('New Root X1'), authority('New Root X2')];
const CROSS_SIGNED = authority(ROOT.subject, { issuer: OLD_ROOT });
const INTERMEDIATE = authority('R1', { issuer: ROOT });
const ENDED = 1_600_000_000;
const LEAF = issuedBy(INTERMEDIATE, 'localhost');
/** As public providers send it. */
const USUAL = [LEAF, INTERMEDIATE, CROSS_SIGNED];

async function pinning(pins: TestCertificate[], chain: TestCertificate[]) {
  const provider = await tlsProvider(node.chain.url, ...chain);
  const rpc_urls = [{ url: `https://localhost:${provider.port}`, ca: pem(...pins) }];
  return { provider, later: steppedPolicy({ ...node.settings, rpc_urls }) };
}

it.each<[string, TestCertificate[], TestCertificate[], RegExp]>([
  ['the root, which the server shows cross-signed', [ROOT], USUAL, /^$/],
  [
    'the root, whose cross-signature has ended',
    [ROOT],
    [LEAF, INTERMEDIATE, authority(ROOT.subject, { issuer: OLD_ROOT, notAfter: ENDED })],
    /^$/,
  ],
  ['the root in its cross-signed form', [CROSS_SIGNED], [LEAF, INTERMEDIATE], /^$/],
  ['the root that has cross-signed it', [OLD_ROOT], USUAL, /^$/],
  ['a spare and the root', [SPARE, ROOT], USUAL, /^$/],
  ['the intermediate', [INTERMEDIATE], USUAL, /^$/],
  ['another intermediate of the root', [authority('R2', { issuer: ROOT })], USUAL, /not from a pinned CA.*"R1"/],
  ['the spare alone', [SPARE], USUAL, /not from a pinned CA.*"R1"/],
  ['a root that has ended', [authority(ROOT.subject, { notAfter: ENDED })], USUAL, /CERT_HAS_EXPIRED/],
  ['a root of the same name', [authority(ROOT.subject, { key: testKey('other') })], USUAL, /no quorum/],
  ['the root, for another name', [ROOT], [issuedBy(ROOT, 'b.example')], /ERR_TLS_CERT_ALTNAME_INVALID/],
  ['a CA whose name holds commands', [ROOT], [issuedBy(authority('a"\n\u001b[2J`b`'), 'localhost')], /"a\?{4}2J\?b\?"/],
])('an endpoint that pins %s', async (_, pins, chain, outcome) => {
  trustPublicly(OLD_ROOT, ROOT);
  const { later } = await pinning(pins, chain);
  expect(
    await later()
      .review()
      .then(() => '', messageChain),
  ).toMatch(outcome);
});

it('stops warning when the provider is back under its CA', async () => {
  const { provider, later } = await pinning([ROOT], [issuedBy(SPARE, 'localhost')]);
  await expect(later().assertUsable()).rejects.toThrow('not from a pinned CA');
  expect(later().warnings()).toMatchObject([{ status: 'warning', detail: expect.stringContaining('"New Root X2"') }]);
  provider.show(...USUAL);
  await later(120).review();
  expect(later().warnings()).toEqual([]);
});

it("warns half a year before the last of an endpoint's CAs ends", async () => {
  const ending = authority(ROOT.subject, { notAfter: Math.floor(Date.now() / 1000) + 179 * 86_400 });
  const policy = (await pinning([ending], USUAL)).later();
  const detail = expect.stringMatching(/^every pinned CA of https:\/\/localhost:\d+ ends soon/);
  expect(policy.warnings()).toMatchObject([{ status: 'warning', detail }]);
  expect((await policy.review()).warnings).toEqual([detail]);
  expect((await pinning([ending, SPARE], USUAL)).later().warnings()).toEqual([]);
});

it("`dstack chain check` keeps to the pins whatever widens Node's trust", async () => {
  const folder = await scratch();
  const names = ['a.example', 'b.example', 'c.example'];
  const server = await tlsProvider(node.chain.url, issuedBy(ROOT, ...names));
  await route(Object.fromEntries(names.map((name) => [name, server])));
  writeFileSync(join(folder, 'root.pem'), pem(ROOT));
  for (const name of ['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE']) vi.stubEnv(name, join(folder, 'root.pem'));
  vi.stubEnv('NODE_OPTIONS', '--use-openssl-ca');
  vi.stubEnv('NODE_TLS_REJECT_UNAUTHORIZED', '0');
  const check = async (...cas: TestCertificate[]): Promise<string> => {
    const rpc_urls = names.map((name, at) =>
      cas[at] ? { url: `https://${name}`, ca: pem(cas[at]) } : `https://${name}`,
    );
    const auth_api = { type: 'chain', insecure_allow_public_cas: true, chain: { ...node.settings, rpc_urls } };
    writeFileSync(join(folder, 'kms.toml'), stringify({ core: { auth_api } }));
    const { stdout, stderr } = await dstack(['chain', 'check', '-c', join(folder, 'kms.toml')]);
    return String(stdout) + stderr;
  };
  expect(await check(SPARE, OLD_ROOT)).toMatch(/no quorum.*not from a pinned CA/);
  const partly = await check(SPARE);
  expect(partly).toMatch(/warning +endpoint +no vote from https:\/\/a.example: .*issuer "New Root X1"/);
});

it("the guide's commands name a provider's root, and give its PEM from the reader's own store", async (context) => {
  requireProgram(context, 'openssl');
  const store = join(await scratch(), 'certs');
  const [x1, x2] = [authority('ISRG Root X1'), authority('ISRG Root X2')];
  mkdirSync(store);
  for (const root of [x1, x2, OLD_ROOT])
    writeFileSync(join(store, `${root.subject.replaceAll(' ', '_')}.pem`), pem(root));
  const run = async (command: string): Promise<string> =>
    (await promisify(execFile)('bash', ['-c', command], { env: { ...process.env, SSL_CERT_DIR: store } })).stdout;
  await run(`openssl rehash ${store}`);
  const intermediate = authority('R1', { issuer: x1 });
  const chain = [issuedBy(intermediate, 'a.example'), intermediate, authority(x1.subject, { issuer: OLD_ROOT })];
  const provider = await tlsProvider(node.chain.url, ...chain);
  const [find = '', print = ''] = blocksOf('docs/guides/on-chain-policy.md')
    .filter(({ text }) => /s_client|\/etc\/ssl\/certs/.test(text))
    .map(({ text }) => /^\$ (.*)/m.exec(text)?.[1]?.replace('a.example:443', `127.0.0.1:${provider.port}`));

  expect(await run(find)).toMatch(/^depth=2 CN ?= ?ISRG Root X1\n[^]*^Verification: OK$/m);
  const ca = await run(print.replace('/etc/ssl/certs', store));
  expect(ca).toBe(pem(x1, x2));
  await route({ 'a.example': provider });
  const policy = steppedPolicy({ ...node.settings, rpc_urls: [{ url: 'https://a.example', ca }] })();
  expect((await policy.review()).warnings).toEqual([]);

  for (const impostor of [issuedBy(ROOT, 'a.example'), issuedBy(x1, 'b.example')]) {
    provider.show(impostor);
    expect(await run(find)).not.toContain('Verification: OK');
  }
});
