import { describe, expect, it } from 'vitest';
import type { CollateralGetter } from '../../../src/attestation/collateral.js';
import type { Attestation } from '../../../src/attestation/evidence/attestation.js';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.js';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.js';
import type { VerifyOptions } from '../../../src/attestation/evidence/verify.js';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.js';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.js';
import type { TrustRoots } from '../../../src/attestation/trust-roots.js';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.js';
import { parsePemChain } from '../../../src/lib/x509/pem.js';
import { createFixtureEvidence } from '../../../src/simulator/fixture-platform.js';
import { developmentRoots } from '../../../src/simulator/roots.js';
import { createDevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.js';
import type { DevelopmentTdxOptions } from '../../../src/simulator/tdx/tdx-platform.js';
import { capture } from '../../support/conformance.js';
import { vectorText } from '../../support/vectors.js';
import { app, clock, imageHash, NOW, reportData, seed } from '../../support/simulator/development.js';

const options: DevelopmentTdxOptions = { seed, clock, app, imageHash, vmConfig: null };
const tdx = createDevelopmentTdx(options);
const [nitroEnclave] = parsePemChain(vectorText('roots/AWS_NitroEnclaves_Root-G1.pem'), 1);
if (nitroEnclave === undefined) throw new Error('no root');

function verify(
  attestation: Attestation,
  given: { readonly roots?: TrustRoots; readonly collateral?: CollateralGetter } = {},
): Promise<VerifiedAttestation> {
  const verifyOptions: VerifyOptions = {
    now: NOW,
    roots: given.roots ?? developmentRoots(seed),
    collateral: given.collateral ?? tdx.collateral,
    cache: new VerifierCache(),
  };
  return verifyAttestation(decodeAttestation(encodeAttestation(attestation)), verifyOptions);
}

describe('development evidence in the production verifier', () => {
  it('a recording signed anew is genuine', async () => {
    const fixture = createFixtureEvidence({
      attestation: capture('guest-agent/attestation.bin'),
      patchReportData: true,
      seed,
      clock,
    });
    const info = bootInfo(await verify(await fixture.attest(reportData)), { view: 'runtime' });
    expect(info).toMatchObject({
      appId: '5bb4ff9a3837357f19dc176407a5709c62eb6c56',
      mrAggregated: '85334a62c97d0f8bf82d0245d31b539d17a2d7c258e2a13efc928aaea0e107cb',
      mrSystem: '51ea38f8eee6dc72dbae9b74531ae6d6204295d265dabb4e6c34621a2a1a1197',
    });
  });
});
