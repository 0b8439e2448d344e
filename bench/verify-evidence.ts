// What `npm run bench -- --verify` verifies: captures where the conformance vectors are present, else generated evidence.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { collateralJson } from '../src/attestation/dcap/collateral-format.js';
import { vendorRoots } from '../src/attestation/roots/vendor-roots.js';
import { decodeAttestation } from '../src/attestation/wire/decode.js';
import { createDevelopmentNitro, developmentPcrs } from '../src/simulator/nitro/nitro-platform.js';
import { createDevelopmentCollateral } from '../src/simulator/tdx/tdx-collateral.js';
import { createDevelopmentTdxPki } from '../src/simulator/tdx/tdx-pki.js';
import { createDevelopmentQuoter } from '../src/simulator/tdx/tdx-quote.js';
import { DevelopmentTrustDomain } from '../src/simulator/tdx/trust-domain.js';

const CAPTURES = process.env['DSTACK_VECTORS'] || join(import.meta.dirname, '../../../shared/vectors');
const captured = existsSync(CAPTURES);
const capture = (path: string): Uint8Array => Uint8Array.from(readFileSync(join(CAPTURES, path)));
const seed = new Uint8Array(32).fill(1);
const reportData = new Uint8Array(64);

export const ORIGIN = captured ? 'captured on hardware' : 'generated (the bounds are for captures)';

export interface Sample {
  readonly bytes: Uint8Array;
  readonly root: Uint8Array;
  /** Unix seconds. */
  readonly now: number;
}

export function tdxSample(): Sample & { readonly json: string } {
  const now = 1_752_919_000;
  if (captured) {
    const json = Buffer.from(capture('tdx/v4-uptodate.collateral.json')).toString();
    return { bytes: capture('tdx/v4-uptodate.quote'), json, root: vendorRoots().tdx, now };
  }
  const pki = createDevelopmentTdxPki(seed);
  const domain = new DevelopmentTrustDomain(createDevelopmentQuoter(seed, pki), { imageHash: seed });
  const json = collateralJson(createDevelopmentCollateral(pki, { now }));
  return { bytes: domain.quoted(reportData).quote, json, root: pki.root, now };
}

export async function nsmSample(): Promise<Sample> {
  const now = 1_766_678_660;
  const enclave = createDevelopmentNitro({ seed, clock: () => now, pcrs: developmentPcrs(seed), appId: null });
  const { platform } = captured
    ? decodeAttestation(capture('nitro/versioned-v0-app.bin'))
    : await enclave.attest(reportData);
  if (platform.kind !== 'nitro-enclave') throw new Error('not an enclave');
  return { bytes: platform.nsmQuote, root: captured ? vendorRoots().nitroEnclave : enclave.root, now };
}
