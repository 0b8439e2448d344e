import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createCollateralSources, type SourcePlaces } from '../../src/app/collateral-sources.ts';
import { gpuAnswers } from '../../src/app/verifier/gpu-answers.ts';
import { collateralKey, type QuoteCollateral } from '../../src/attestation/collateral.ts';
import { collateralJson } from '../../src/attestation/dcap/collateral-format.ts';
import { KeptGpuAnswers } from '../../src/attestation/gpu/kept-answers.ts';
import { recordedGpuQuestion } from '../../src/attestation/gpu/recorded-answers.ts';
import { type RecordedAnswer, recordingJson } from '../../src/attestation/recording.ts';
import { vendorRoots } from '../../src/attestation/roots/vendor-roots.ts';
import { NO_SNP_ROOTS } from '../../src/attestation/trust-roots.ts';
import { HttpClient } from '../../src/http/client/client.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { createDevelopmentGpus } from '../../src/simulator/gpu/gpus.ts';
import {
  createCertificateStore,
  IMPORTED_FILE,
  type StoredResponse,
} from '../../src/verifier/collateral/certificate-store.ts';
import { saveGpuResponses } from '../../src/verifier/collateral/gpu-store.ts';
import { NewestStatuses } from '../../src/verifier/collateral/newest-statuses.ts';
import { VerificationClock } from '../../src/verifier/collateral/verification-clock.ts';
import { directory, fakes, file, pccs, useFixture } from '../support/cli/collateral-fixture.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { certificate, crl, extension, testKey } from '../support/mini-ca.ts';
import { DAY, forged, NOW, pki, signedCollateral, WANTED } from '../support/signed-collateral.ts';

useFixture();

const THEN = NOW - 400 * DAY;
const [root, ca] = [
  { subject: 'root', key: testKey('root') },
  { subject: 'ca', key: testKey('ca') },
];
const anchor = certificate({ ...root, extensions: [extension.ca()] }).der;
const roots = { ...vendorRoots(), tdx: pki.root, gcpTpm: anchor, sevSnp: { ...NO_SNP_ROOTS, Milan: anchor } };

const damaged = (der: Uint8Array): Uint8Array => der.map((byte, i) => (i === der.length - 1 ? byte ^ 1 : byte));

async function started(now: number, places: Partial<SourcePlaces> = {}, log = SILENT) {
  const machine = { now };
  const collateralCache = { directory, maxAgeSeconds: null, refreshSeconds: 3_600 };
  const sources = createCollateralSources(
    { collateralFile: null, pccsUrls: ['http://127.0.0.1:1'], certificateHosts: [], collateralCache, ...places },
    { roots, clock: () => machine.now, log },
  );
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> => (closed ??= sources.close());
  onTestFinished(close);
  await sources.start();
  return { ...sources, close, machine, get: () => sources.collateral.getCollateral(WANTED) };
}

describe("Intel's collateral", () => {
  const store = (collateral: QuoteCollateral): string =>
    file(`${collateralKey(WANTED)}.json`, collateralJson(collateral));
  const signedByMachine = (collateral: QuoteCollateral): QuoteCollateral => ({
    ...collateral,
    tcbInfoIssuerChain: pki.pckChainPem,
    tcbInfoSignature: pki.keys.pck.sign(Buffer.from(collateral.tcbInfo)),
  });
  const later = signedCollateral(NOW, { issueDate: new Date((NOW + DAY) * 1000).toISOString().replace('.000', '') });

  it.each([
    ['by Intel', later, NOW + DAY],
    ['wrongly', forged(later), NOW],
    ["by a machine's key", signedByMachine(later), NOW],
  ])('that is signed %s decides the time, or does not', async (_, collateral, time) => {
    const collateralFile = store(collateral);
    expect((await started(NOW)).time.now()).toBe(time);
    expect((await started(NOW, { collateralFile })).time.now()).toBe(time);
  });

  it('in a file leaves the cache folder unused, and the service says so', async () => {
    const warned: string[] = [];
    const log = { ...SILENT, warn: (_: object, message: string) => void warned.push(message) };
    await started(NOW, {}, log);
    await started(NOW, { collateralFile: store(signedCollateral()) }, log);
    expect(warned).toEqual([expect.stringContaining('collateral_cache_dir is not used')]);
  });

  it('of one platform ends the old collateral of another', async () => {
    store(signedCollateral(THEN));
    const pccsUrls = [await pccs(signedCollateral(THEN))];
    expect(await (await started(THEN, { pccsUrls })).get()).toEqual(signedCollateral(THEN));
    file('tdx-ffffffffffff-platform.json', collateralJson(signedCollateral(NOW, { fmspc: 'FFFFFFFFFFFF' })));
    await expect((await started(THEN, { pccsUrls })).get()).rejects.toMatchObject({
      cause: { code: 'TCB_INFO_EXPIRED' },
    });
  });

  it('that has ended keeps older collateral out, and the next service is asked', async () => {
    const ended = signedCollateral(NOW, { nextUpdate: new Date(NOW * 1000).toISOString().replace('.000', '') });
    const path = store(ended);
    const lagging = await pccs(signedCollateral(NOW - DAY));
    const alone = await started(NOW + DAY, { pccsUrls: [lagging] });
    await expect(alone.get()).rejects.toThrow('older than what was seen before');
    await alone.close();
    expect(readFileSync(path, 'utf8')).toBe(collateralJson(ended));
    const both = await started(NOW + DAY, { pccsUrls: [lagging, await pccs(signedCollateral(NOW + DAY))] });
    expect(await both.get()).toEqual(signedCollateral(NOW + DAY));
  });

  it('of an early TCB recovery gives way to the standard one once it has ended', async () => {
    store(signedCollateral(THEN, { tcbEvaluationDataNumber: 2 }));
    expect(await (await started(NOW, { pccsUrls: [await pccs(signedCollateral())] })).get()).toEqual(
      signedCollateral(),
    );
  });

  it('serves again when a clock that was ahead is set right', async () => {
    store(signedCollateral());
    const { machine, time, get } = await started(NOW + 400 * DAY, { pccsUrls: [await pccs(signedCollateral())] });
    await expect(get()).rejects.toMatchObject({ code: 'COLLATERAL_REJECTED' });
    machine.now = NOW;
    expect([await get(), time.now()]).toEqual([signedCollateral(), NOW]);
  });
});

describe.each([
  ['AMD', 'amd-crl', '/vcek/v1/Milan/crl', root],
  ['Google', 'crl', '/ca.crl', ca],
] as const)('a revocation list of %s', (_, kind, path, issuer) => {
  const newer = crl({ issuer, thisUpdate: NOW, nextUpdate: NOW + 7 * DAY, revoked: [9] });
  const older = crl({ issuer, thisUpdate: THEN });
  const issuerAt = (base: string, extensions = [extension.ca()]): StoredResponse => ({
    url: `${base}/ca.der`,
    kind: 'certificate',
    body: certificate({ ...ca, issuer: root, serial: 2, extensions }).der,
  });

  async function vendor() {
    const server = await startFakeServer();
    fakes.push(server);
    const state = { list: older };
    server.respond = (_request, response) => response.end(state.list);
    const url = server.url + path;
    const imported = (body: Uint8Array, signer = issuerAt(server.url)): Promise<void> =>
      createCertificateStore(directory, IMPORTED_FILE).save([{ url, kind, body }, signer]);
    const run = async (now: number): Promise<{ list: Uint8Array | null; time: number }> => {
      const { certificates, time, close } = await started(now, { certificateHosts: [new URL(url).host] });
      const list = await certificates.fetch(url, kind).then(
        (body) => new Uint8Array(body),
        () => null,
      );
      certificates.judge?.(url, kind, true);
      await close();
      return { list, time: time.now() };
    };
    return { state, imported, run, base: server.url };
  }

  it('is not replaced by an older one after a restart, whatever the clock says', async () => {
    const { state, run, base } = await vendor();
    await createCertificateStore(directory, IMPORTED_FILE).save([issuerAt(base)]);
    state.list = newer;
    expect(await run(NOW - 60)).toEqual({ list: newer, time: NOW });
    state.list = older;
    expect((await run(NOW + 400 * DAY)).list).toEqual(kind === 'amd-crl' ? newer : null);
    for (const now of [THEN, NOW]) expect(await run(now)).toEqual({ list: newer, time: NOW });
  });

  it('on disk counts only if the vendor has signed it', async () => {
    const { imported, run } = await vendor();
    await imported(newer);
    expect(await run(THEN)).toEqual({ list: newer, time: NOW });
    await imported(damaged(newer));
    expect(await run(THEN)).toEqual({ list: older, time: THEN });
  });

  if (kind === 'crl')
    it('does not count if its signer is no CA', async () => {
      const { imported, run, base } = await vendor();
      await imported(newer, issuerAt(base, []));
      expect(await run(THEN)).toEqual({ list: older, time: THEN });
    });

  it('stays in force when the collateral file gets an older one', async () => {
    const url = `http://vendor.invalid${path}`;
    const fileWith = (body: Uint8Array): string =>
      file(
        'all.json',
        recordingJson(
          [{ url, body }, issuerAt('http://vendor.invalid')].map((one) => ({ ...one, status: 200, headers: {} })),
        ),
      );
    const { certificates, time } = await started(THEN, { collateralFile: fileWith(older) });
    for (const [written, used] of [
      [older, older],
      [newer, newer],
      [older, newer],
    ] as const) {
      fileWith(written);
      expect(new Uint8Array(await certificates.fetch(url, kind))).toEqual(used);
    }
    expect(time.now()).toBe(NOW);
  });
});

describe("NVIDIA's responses", () => {
  const gpusAt = (now: number) => createDevelopmentGpus({ seed: new Uint8Array(32), count: 1, clock: () => now });
  const [older, newer] = [gpusAt(THEN), gpusAt(NOW)];
  const gpuRoots = [newer.roots.device, newer.roots.reference];
  const [ofDevice, , ofRoot] = newer.recording().slice(-3) as [RecordedAnswer, RecordedAnswer, RecordedAnswer];
  const question = recordedGpuQuestion(ofDevice, gpuRoots);

  it.each([
    ['the root', ofRoot, NOW - 300],
    ['nobody', { ...ofRoot, body: damaged(ofRoot.body) }, THEN],
    ['a key further down', ofDevice, THEN],
  ])('signed by %s decide the time from the start, or do not', async (_, entry, expected) => {
    await saveGpuResponses(directory, [entry]);
    for (const collateralFile of [null, join(directory, 'gpus.json')]) {
      const time = new VerificationClock(() => THEN, SILENT);
      const surroundings = { http: new HttpClient(), environment: {}, clock: () => THEN, time, gpuRoots, log: SILENT };
      await gpuAnswers({ collateralFile, collateralCache: { directory } } as never, surroundings).start();
      expect(time.now()).toBe(expected);
    }
  });

  it('are not replaced by older ones', async () => {
    const statuses = new NewestStatuses(() => undefined);
    statuses.add([ofDevice], gpuRoots);
    for (const source of [
      statuses.guarding(older.answers),
      new KeptGpuAnswers(older.answers, () => THEN, newer.answers),
    ])
      expect(question.verify(await source.lookUp(question), NOW).issuedAt).toBe(NOW - 300);
  });
});
