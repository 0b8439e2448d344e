import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createCollateralSources, type CollateralSources } from '../../src/app/collateral-sources.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import type { Attestation } from '../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import type { VerifiedAttestation } from '../../src/attestation/evidence/verified.ts';
import { VerifierCache } from '../../src/attestation/evidence/verifier-cache.ts';
import { verifyAttestation } from '../../src/attestation/evidence/verify.ts';
import { parseRecording, recordingJson, targetOf } from '../../src/attestation/recording.ts';
import type { TrustRoots } from '../../src/attestation/trust-roots.ts';
import { developmentGcpImage } from '../../src/simulator/gcp/gcp-image.ts';
import { createDevelopmentGcpTdx } from '../../src/simulator/gcp/gcp-tdx-platform.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentSnp } from '../../src/simulator/snp/snp-platform.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { type FakeServer, startFakeServer } from '../support/http-fake.ts';
import { app, clock, imageHash, NOW, reportData, seed } from '../support/simulator/development.ts';

/** One server that imitates those of Intel, Google and AMD. */
let vendors: FakeServer;
let machines: readonly EvidenceSource[];
let roots: TrustRoots;
const opened: CollateralSources[] = [];

beforeAll(async () => {
  vendors = await startFakeServer();
  const answers = vendorAnswers(seed, { now: NOW, publishedAt: vendors.url });
  vendors.respond = ({ url = '' }, response) => {
    const found = answers.find(({ target }) => target === url);
    response.writeHead(found?.status ?? 404, found?.headers ?? {}).end(found?.body);
  };
  const gcp = createDevelopmentGcpTdx({
    seed,
    clock,
    app,
    imageHash,
    vmConfig: null,
    ukiDigest: developmentGcpImage(imageHash).ukiDigest,
    publishedAt: vendors.url,
  });
  roots = { ...developmentRoots(seed), gcpTpm: gcp.roots[1] };
  machines = [
    gcp,
    createDevelopmentSnp({ seed, app, imageHash, vmConfig: null }),
    createDevelopmentTdx({ seed, clock, app, imageHash, vmConfig: null }),
  ];
});

afterAll(async () => {
  vendors.close();
  await Promise.all(opened.map((sources) => sources.close()));
});

/** The sources of a KMS configured with these places. */
function sourcesOf(certificateHosts: readonly string[]): CollateralSources {
  const places = {
    collateralFile: null,
    pccsUrls: [vendors.url],
    collateralCache: { directory: null, maxAgeSeconds: null, refreshSeconds: 21_600 },
    certificateHosts,
  };
  const sources = createCollateralSources(places, { roots, clock, log: SILENT });
  opened.push(sources);
  return sources;
}

function verify(
  attestation: Attestation,
  { collateral, certificates }: CollateralSources,
): Promise<VerifiedAttestation> {
  return verifyAttestation(attestation, {
    now: NOW,
    roots,
    collateral,
    certificates,
    amdKdsUrl: `${vendors.url}/vcek/v1`,
    cache: new VerifierCache(),
  });
}

describe('what the vendors answer about development machines', () => {
  it('is all a verifier looks up over HTTP', async () => {
    const sources = sourcesOf([new URL(vendors.url).host]);
    for (const machine of machines)
      await expect(verify(await machine.attest(reportData), sources)).resolves.toMatchObject({
        variant: machine.variant,
        tcbStatus: machine.variant === 'dstack-amd-sev-snp' ? '' : 'UpToDate',
      });
    const asked = new Set(vendors.asked.map((target) => target.split('?')[0]));
    for (const path of [
      '/tdx/certification/v4/tcb',
      '/sgx/certification/v4/rootcacrl',
      '/aia/intermediate.der',
      '/crl/root.crl',
      '/crl/intermediate.crl',
      '/vcek/v1/Genoa/cert_chain',
    ])
      expect(asked).toContain(path);
  });

  it('is asked of configured hosts only', async () => {
    const [gcp] = machines;
    const attestation = await gcp?.attest(reportData);
    if (attestation === undefined) throw new Error('no machine');
    vendors.asked.length = 0;
    await expect(verify(attestation, sourcesOf(['*.storage.googleapis.com']))).rejects.toMatchObject({
      name: 'VerificationError',
      code: 'TPM_AK_URL_REFUSED',
    });
    expect(vendors.asked.filter((target) => target.startsWith('/aia'))).toEqual([]);
  });

  it('reads back from the text of a file, each under a name that never resolves', () => {
    const answers = vendorAnswers(seed, { now: NOW });
    expect(parseRecording(recordingJson(answers))).toEqual(
      answers.map((answer) => ({ ...answer, body: Uint8Array.from(answer.body) })),
    );
    for (const { url, target } of answers) {
      expect(new URL(url).hostname).toMatch(/\.development\.invalid$/);
      expect(targetOf(url)).toBe(target);
    }
  });
});
