import { describe, expect, it } from 'vitest';
import type { CollateralGetter } from '../../../src/attestation/collateral.ts';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.ts';
import type { VerifyOptions } from '../../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import type { TrustRoots } from '../../../src/attestation/trust-roots.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { createFixtureEvidence } from '../../../src/simulator/fixture-platform.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentTdx } from '../../../src/simulator/tdx/tdx-platform.ts';
import type { DevelopmentTdxOptions } from '../../../src/simulator/tdx/tdx-platform.ts';
import { capture } from '../../support/conformance.ts';
import { vectorText } from '../../support/vectors.ts';
import { app, clock, imageHash, NOW, reportData, seed } from '../../support/simulator/development.ts';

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
