import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { collateralKey } from '../../../src/attestation/collateral.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { SNP_PRODUCTS } from '../../../src/attestation/sev-snp/product.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentCrl } from '../../../src/simulator/development-certificate.ts';
import { seededKey } from '../../../src/simulator/seeded-keys.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { createCertificateStore, IMPORTED_FILE } from '../../../src/verifier/collateral/certificate-store.ts';
import { machineNamed } from '../../support/any-platform.ts';
import { CLOSED, listening, vendors } from '../../support/cli/doctor.ts';
import { createWorkspace, NOW, SEED, testApp } from '../../support/development-kms.ts';
import { WANTED } from '../../support/signed-collateral.ts';
import { COLLATERAL_WITHOUT_AMD_LISTS } from '../../support/verifier/verdicts.ts';

const DAY = 86_400;
const AWAY = `http://${CLOSED}`;
const STRICT = {
  sev_snp_key_release: true,
};

function operator() {
  const { directory, core } = createWorkspace();
  const at = (name: string): string => join(directory, name);
  mkdirSync(at('cache'));
  async function check(urls: { pccs?: string; kds?: string }, more = {}, places = {}, env = {}): Promise<string> {
    const attestation = {
      ...(core['attestation'] as object),
      collateral_file: null,
      collateral_cache_dir: at('cache'),
      urls: { pccs: urls.pccs ?? (await vendors(NOW)), amd_kds: `${urls.kds ?? AWAY}/vcek/v1` },
      ...places,
    };
    const settings = { ...core, auth_api: { type: 'dev' }, attestation, ...more };
    writeFileSync(at('kms.json'), JSON.stringify({ core: settings }));
    const { status, text } = await checkKms(at('kms.json'), env);
    return `${status} ${text.join('\n')}`;
  }
  return { at, check };
}

function lists({ seed = SEED, end = NOW + 30 * DAY, products = SNP_PRODUCTS, kind = 'vcek' } = {}) {
  return products.map((product) => {
    const root = { commonName: `Development ARK-${product}`, key: seededKey(seed, 'p384', `snp-ark:${product}`) };
    const body = developmentCrl(root, [], { thisUpdate: end - 40 * DAY, nextUpdate: end });
    return { url: `${AWAY}/${kind}/v1/${product}/crl`, status: 200, headers: {}, body };
  });
}

const keyService = (answers: ReturnType<typeof lists>): Promise<string> =>
  listening(({ url = '' }, out) => {
    const found = answers.find((answer) => answer.url.endsWith(url));
    out.writeHead(found === undefined ? 404 : 200).end(found?.body);
  });

const REFUSED = /^1 .*failed +collateral [^\n]*AMD[^\n]*get no keys[^\n]*amd_kds or collateral_file/s;

it.each<[string, () => Promise<string>, RegExp]>([
  ['delivers', () => keyService(lists()), /^0 .*ok +collateral [^\n]*Intel.*ok +collateral [^\n]*AMD/s],
  ['has the lists for VLEKs', () => keyService(lists({ kind: 'vlek' })), /^0 .*ok +collateral [^\n]*Genoa \(VLEK\)/s],
  ['has no list', () => keyService([]), REFUSED],
  ['is away', async () => AWAY, REFUSED],
  ['has expired lists', () => keyService(lists({ end: NOW - DAY })), REFUSED],
  ['has lists of another root', () => keyService(lists({ seed: Buffer.alloc(32) })), REFUSED],
  ['has one product line', () => keyService(lists({ products: ['Genoa'] })), /^0 .*warning +collateral [^\n]*Milan/s],
  [
    'has one list that has expired',
    () => keyService([...lists({ products: ['Milan'], end: NOW - DAY }), ...lists()]),
    REFUSED,
  ],
])("AMD's service %s", async (_, start, expected) =>
  expect(await operator().check({ kds: await start() }, STRICT)).toMatch(expected),
);

it("a missing list of AMD's is a warning once the cache has the list", async () => {
  const { at, check } = operator();
  const stored = lists().map(({ url, body }) => ({ url, body, kind: 'amd-crl' as const }));
  await createCertificateStore(at('cache'), IMPORTED_FILE).save(stored);
  expect(await check({}, STRICT)).toMatch(/^0 .*warning +collateral [^\n]*AMD[^\n]*cache/s);
});

it("a collateral file needs AMD's list", async () => {
  const { at, check } = operator();
  const file = { collateral_file: at('collateral.json') };
  writeFileSync(at('collateral.json'), COLLATERAL_WITHOUT_AMD_LISTS);
  expect(await check({}, STRICT, file)).toMatch(REFUSED);
  writeFileSync(at('collateral.json'), recordingJson([...vendorAnswers(SEED, { now: NOW }), ...lists()]));
  expect(await check({}, STRICT, file)).toMatch(/^0 .*ok +collateral [^\n]*AMD/s);
});

it("Intel's outage is a warning only for a KMS on SEV-SNP that serves such machines", async () => {
  const machine = machineNamed('sev-snp', testApp('kms'));
  const agent = await listening(async (request, out) => {
    const asked = JSON.parse(String(Buffer.concat(await request.toArray()))) as { report_data: string };
    const attestation = hex(encodeAttestation(await machine.attest(Buffer.from(asked.report_data, 'hex'))));
    out.end(JSON.stringify({ attestation }));
  });
  const onAmd = { evidence: { source: 'agent', agent_address: agent }, sev_snp_key_release: true };
  const { check } = operator();
  const urls = { pccs: AWAY, kds: await vendors(NOW) };
  expect(await check(urls, onAmd)).toMatch(/^0 .*warning +collateral [^\n]*TDX machines/s);
  expect(await check(urls, { sev_snp_key_release: true })).toMatch(/^1 .*failed +collateral [^\n]*Intel/s);
});

it('self-authorization needs collateral, from a service or from the cache', async () => {
  const answers = vendorAnswers(SEED, { now: NOW }).filter(({ target }) => !target.includes('/tcb'));
  const pccs = await listening(({ url = '' }, out) => {
    const answer = answers.find(({ target }) => url.endsWith(target));
    out.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
  });
  const { at, check } = operator();
  const store = (now: number): void => {
    const stored = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now });
    writeFileSync(at(`cache/${collateralKey(WANTED)}.json`), collateralJson(stored));
  };
  const failed = /^1 .*failed +self-authorization +the collateral for this KMS's own evidence/s;
  expect(await check({ pccs })).toMatch(failed);
  store(NOW - 60 * DAY);
  expect(await check({ pccs })).toMatch(failed);
  store(NOW);
  expect(await check({ pccs })).toMatch(/^0 .*evidence [^\n]*cache.*ok +self-authorization/s);
  writeFileSync(at('policy.json'), JSON.stringify({ kms: { mrAggregated: ['ab'.repeat(32)], allowAnyDevice: true } }));
  const other = { auth_api: { type: 'file', file: { path: at('policy.json') } } };
  expect(await check({ pccs }, other)).toMatch(/^1 .*failed +self-authorization +the release policy/s);
});

it('warns of a proxy address that a KMS would ignore, and shows no piece of its password', async () => {
  const report = await operator().check({}, {}, {}, { HTTPS_PROXY: 'http://user:p@sesame#1@127.0.0.1:9' });
  expect(report).toMatch(/warning +proxy .*HTTPS_PROXY/);
  expect(report).not.toContain('sesame');
});
