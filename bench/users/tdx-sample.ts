import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { collateralJson } from '../../src/attestation/dcap/collateral-format.ts';
import { createDevelopmentCollateral } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentQuoter } from '../../src/simulator/tdx/tdx-quote.ts';
import { DevelopmentTrustDomain } from '../../src/simulator/tdx/trust-domain.ts';
import { CHECKOUT } from '../rpc/servers.ts';

const CAPTURES = process.env['DSTACK_VECTORS'] || join(CHECKOUT, '../shared/vectors');
const NOW = 1_752_919_000;

/** A TDX quote with all that verifies it. */
export interface TdxSample {
  readonly quote: Buffer;
  /** QuoteCollateralV3. */
  readonly collateral: string;
  /** DER; null for Intel's. */
  readonly root: Buffer | null;
  /** Unix seconds. */
  readonly now: number;
}

/** null without the conformance vectors. */
export function capturedSample(): TdxSample | null {
  const path = join(CAPTURES, 'tdx/v4-uptodate');
  if (!existsSync(`${path}.quote`)) return null;
  const collateral = readFileSync(`${path}.collateral.json`, 'utf8');
  return { quote: readFileSync(`${path}.quote`), collateral, root: null, now: NOW };
}

/** Each seed has a root, collateral and certificates of its own. */
export function generatedSample(seed: Uint8Array): TdxSample {
  const pki = createDevelopmentTdxPki(seed);
  const domain = new DevelopmentTrustDomain(createDevelopmentQuoter(seed, pki), { imageHash: seed });
  const collateral = collateralJson(createDevelopmentCollateral(pki, { now: NOW }));
  return {
    quote: Buffer.from(domain.quoted(new Uint8Array(64)).quote),
    collateral,
    root: Buffer.from(pki.root),
    now: NOW,
  };
}
