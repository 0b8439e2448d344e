import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { verifyAkChain } from '../../../src/attestation/tpm/ak-chain.ts';
import { CertificateCache } from '../../../src/verifier/collateral/certificate-cache.ts';
import {
  createCertificateStore,
  IMPORTED_FILE,
  PUBLISHED_FILE,
} from '../../../src/verifier/collateral/certificate-store.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { crl, testKey } from '../../support/mini-ca.ts';
import { code, fakes, HOUR, NOW, site } from '../../support/publishing-site.ts';

afterEach(() => fakes.splice(0).forEach((fake) => fake.close()));

describe('published certificates', () => {
  it('survive a restart on disk, are used while the host is away, and renewed soon after', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'published-'));
    const before = await site(NOW + 10 * HOUR, { store: createCertificateStore(directory, PUBLISHED_FILE) });
    await before.verify();
    await before.fetcher.close();
    const { fake, state, timing, answers, list } = before;
    const options = {
      hosts: [new URL(fake.url).host],
      clock: () => state.now,
      timing,
      store: createCertificateStore(directory, PUBLISHED_FILE),
    };
    const certificates = new CertificateCache(options);
    await certificates.start();
    const respond = fake.respond;
    fake.respond = (_request, response) => void response.destroy();
    const verify = () =>
      verifyAkChain(parseCertificate(before.ak.der), { now: state.now, root: before.root.der, certificates });
    expect(await code(verify())).toBe('ok');
    expect(await code(verify())).toBe('ok');
    fake.respond = respond;
    answers.set('/ca.crl', list(NOW + 20 * HOUR, [3]));
    state.now += 61;
    timing.at += 120_000;
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    await certificates.close();
    // After a restart, the newer list is used.
    fake.respond = (_request, response) => void response.destroy();
    const third = new CertificateCache(options);
    await third.start();
    expect(
      await code(
        verifyAkChain(parseCertificate(before.ak.der), { now: state.now, root: before.root.der, certificates: third }),
      ),
    ).toBe('CERTIFICATE_REVOKED');
    state.now = NOW + 21 * HOUR;
    expect(
      await code(
        verifyAkChain(parseCertificate(before.ak.der), { now: state.now, root: before.root.der, certificates: third }),
      ),
    ).toBe('COLLATERAL_UNAVAILABLE');
  });

  it('are not trusted for being on disk, and a broken file is no more than a warning', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'published-'));
    const { fake, state, timing, verify, at, ca, root, ak, fetcher } = await site(NOW + 10 * HOUR, {
      store: createCertificateStore(directory, PUBLISHED_FILE),
    });
    await verify();
    await fetcher.close();
    fake.respond = (_request, response) => void response.destroy();
    const open = async (): Promise<{ warnings: number; outcome: string }> => {
      let warnings = 0;
      const certificates = new CertificateCache({
        hosts: [new URL(fake.url).host],
        clock: () => state.now,
        timing,
        store: createCertificateStore(directory, PUBLISHED_FILE),
        warn: () => warnings++,
      });
      await certificates.start();
      return {
        warnings,
        outcome: await code(verifyAkChain(parseCertificate(ak.der), { now: state.now, root: root.der, certificates })),
      };
    };
    const stored = await createCertificateStore(directory, PUBLISHED_FILE).load();
    const forgedList = crl({ issuer: { subject: 'ca', key: testKey('somebody else') }, nextUpdate: NOW + 20 * HOUR });
    await createCertificateStore(directory, PUBLISHED_FILE).save(
      stored.map((each) => (each.url === at('/ca.crl') ? { ...each, body: forgedList } : each)),
    );
    expect(await open()).toEqual({ warnings: 0, outcome: 'CRL_SIGNATURE_INVALID' });
    await createCertificateStore(directory, PUBLISHED_FILE).save(
      stored.map((each) => (each.url === at('/ca.crl') ? { ...each, body: ca.der } : each)),
    );
    expect((await open()).warnings).toBe(1);
    writeFileSync(join(directory, 'published.json'), '[{"url":');
    expect(await open()).toEqual({ warnings: 1, outcome: 'COLLATERAL_UNAVAILABLE' });
  });

  it('are taken from a file of imports, also one that comes or changes later, and never from an older one', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'published-'));
    const imports = createCertificateStore(directory, IMPORTED_FILE);
    const { fake, fetcher, state, timing, answers, verify, listAt, at } = await site(NOW + 10 * HOUR, { imports });
    await fetcher.start();
    fake.respond = (_request, response) => void response.destroy();
    expect(await code(verify())).toBe('COLLATERAL_UNAVAILABLE');
    const importing = async (list: Uint8Array): Promise<void> => {
      await imports.save([
        { url: at('/ca.der'), kind: 'certificate', body: answers.get('/ca.der') as Uint8Array },
        { url: at('/root.crl'), kind: 'crl', body: answers.get('/root.crl') as Uint8Array },
        { url: at('/ca.crl'), kind: 'crl', body: list },
      ]);
      state.now += 61;
      timing.at += 120_000;
    };
    await importing(listAt(NOW - 20, []));
    expect(await code(verify())).toBe('ok');
    await importing(listAt(NOW - 10, [3]));
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    await importing(listAt(NOW - 20, []));
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
  });

  it('on disk that cannot be read do not stand in the way of those that can', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'published-'));
    const [store, imports] = [
      createCertificateStore(directory, PUBLISHED_FILE),
      createCertificateStore(directory, IMPORTED_FILE),
    ];
    let warnings = 0;
    const { fake, fetcher, answers, verify, at } = await site(NOW + 10 * HOUR, {
      store,
      imports,
      warn: () => warnings++,
    });
    await store.save([
      { url: at('/ca.crl'), kind: 'crl', body: Buffer.from('<html>') },
      { url: at('/ca.der'), kind: 'certificate', body: answers.get('/ca.der') as Uint8Array },
    ]);
    await imports.save(
      (['/root.crl', '/ca.crl'] as const).map((path) => ({
        url: at(path),
        kind: 'crl',
        body: answers.get(path) as Uint8Array,
      })),
    );
    await fetcher.start();
    expect(warnings).toBe(1);
    fake.respond = (_request, response) => void response.destroy();
    expect(await code(verify())).toBe('ok');
  });

  it('are served from memory when the directory cannot be used', async () => {
    const notADirectory = join(mkdtempSync(join(tmpdir(), 'published-')), 'file');
    writeFileSync(notADirectory, '');
    let warnings = 0;
    const [store, imports] = [
      createCertificateStore(notADirectory, PUBLISHED_FILE),
      createCertificateStore(notADirectory, IMPORTED_FILE),
    ];
    const { fake, fetcher, state, timing, verify } = await site(NOW + 10 * HOUR, {
      store,
      imports,
      warn: () => warnings++,
    });
    await fetcher.start();
    expect(await code(verify())).toBe('ok');
    await fetcher.close();
    expect(warnings).toBeGreaterThan(2);
    fake.respond = (_request, response) => void response.destroy();
    state.now += 2 * HOUR;
    timing.at += 120_000;
    expect(await code(verify())).toBe('ok');
  });
});
