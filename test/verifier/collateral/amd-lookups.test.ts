import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { tlv } from '../../../src/lib/encoding/der-write.ts';
import { CertificateCache } from '../../../src/verifier/collateral/certificate-cache.ts';
import { certify, NOW } from '../../support/attestation/mini-amd.ts';
import { machine, verify } from '../../support/attestation/snp-machine.ts';
import { crl } from '../../support/mini-ca.ts';

const distributionPoint = {
  oid: '2.5.29.31',
  value: [0x86, 0xa0, 0xa0, 0x30, 0x30].reduce<Uint8Array>(
    (inner, tag) => tlv(tag, inner),
    Buffer.from('https://kds.invalid/crl'),
  ),
};

/** A service with two key services, of which only the second ever answers with a list. */
async function site(kind: 'vcek' | 'vlek') {
  const { root, intermediate, leaf, roots, report } = machine({ kind });
  const signer = certify(intermediate.subject, {
    key: intermediate.key,
    issuer: root,
    ca: true,
    serial: 9,
    extensions: [distributionPoint],
  });
  const state = { now: NOW, list: null as Uint8Array | null, isSilent: false, asked: [] as string[] };
  const server = createServer(({ url = '' }, response) => {
    state.asked.push(url);
    if (!state.isSilent)
      response.writeHead(url.startsWith('/second') && state.list !== null ? 200 : 404).end(state.list);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const ending = new AbortController();
  onTestFinished(() => {
    ending.abort();
    server.close().closeAllConnections();
  });
  const urls = ['first', 'second'].map(
    (name) => `http://127.0.0.1:${(server.address() as AddressInfo).port}/${name}/vcek/v1/`,
  );
  const { amdKdsUrl: kdsUrl, amdKdsUrls } = completedConfig(
    { core: { attestation: { urls: { amd_kds: urls } } } },
    'test',
    {},
  ).attestation;
  const certificates = new CertificateCache({
    hosts: [],
    amdKdsUrls,
    clock: () => state.now,
    finishLookups: true,
    signal: ending.signal,
  });
  return {
    root,
    state,
    verdict: () => verify(report(), [signer.der, leaf.der], { now: state.now, roots, certificates, kdsUrl }),
  };
}

it.each(['vcek', 'vlek'] as const)(
  'the list for a %s comes from the next service, and a revocation lasts',
  async (kind) => {
    const { root: issuer, state, verdict } = await site(kind);
    const clean = crl({ issuer, nextUpdate: NOW + 86_400 });
    state.list = clean;
    for (let i = 0; i < 2; i++)
      expect(await verdict()).toMatchObject({ revocationChecked: true, validUntil: NOW + 86_399 });
    expect(state.asked).toEqual([`/first/${kind}/v1/Milan/crl`, `/second/${kind}/v1/Milan/crl`]);
    for (const list of [crl({ issuer, thisUpdate: NOW, revoked: [9] }), clean, null]) {
      Object.assign(state, { list, now: state.now + 3_601 });
      await expect(verdict()).rejects.toMatchObject({ code: 'CERTIFICATE_REVOKED' });
    }
  },
);

it('without a list evidence verifies, and the services are asked again after a minute', async () => {
  const { root: issuer, state, verdict } = await site('vcek');
  for (let i = 0; i < 3; i++) expect(await verdict()).toMatchObject({ revocationChecked: false });
  expect(state.asked).toHaveLength(2);
  Object.assign(state, { list: crl({ issuer }), now: NOW + 60 });
  expect(await verdict()).toMatchObject({ revocationChecked: true });
});

it('a verification does not wait out a silent service', async () => {
  const { state, verdict } = await site('vcek');
  state.isSilent = true;
  expect(await verdict()).toMatchObject({ revocationChecked: false });
  expect(state.asked).not.toContain('/second/vcek/v1/Milan/crl');
}, 20_000);
