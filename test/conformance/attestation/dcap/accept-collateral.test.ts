import { describe, expect, it } from 'vitest';
import type { QuoteCollateral } from '../../../../src/attestation/collateral.ts';
import { acceptCollateral } from '../../../../src/attestation/dcap/accept-collateral.ts';
import { parseCollateralJson } from '../../../../src/attestation/dcap/collateral-format.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { VerificationError } from '../../../../src/lib/errors/verification-error.ts';
import { captureText } from '../../../support/conformance.ts';
import { NOW, pki, WANTED } from '../../../support/signed-collateral.ts';

const options = { root: pki.root, now: NOW };

function refusal(collateral: QuoteCollateral, wanted = WANTED, at = options): string {
  try {
    acceptCollateral(collateral, wanted, at);
  } catch (error) {
    if (error instanceof VerificationError) return error.code;
    throw error;
  }
  return 'accepted';
}

describe('acceptCollateral', () => {
  it('accepts what Intel published, under its root, while it is valid', () => {
    const collateral = parseCollateralJson(captureText('tdx/v4-uptodate.collateral.json'));
    const fmspc = Uint8Array.from(
      Buffer.from(String((JSON.parse(collateral.tcbInfo) as Record<string, unknown>)['fmspc']), 'hex'),
    );
    const accepted = acceptCollateral(
      collateral,
      { tee: 'tdx', fmspc, ca: 'platform' },
      { root: vendorRoots().tdx, now: 1_750_400_000 },
    );
    expect(accepted.validUntil).toBe(
      Math.min(
        accepted.pckCrl.nextUpdate - 1,
        accepted.rootCaCrl.nextUpdate - 1,
        accepted.tcbInfo.nextUpdate,
        accepted.qeIdentity.nextUpdate,
      ),
    );
    expect(accepted.pckCrl.number).toBe(1n);
    expect(
      refusal(
        collateral,
        { tee: 'tdx', fmspc, ca: 'platform' },
        { root: vendorRoots().tdx, now: accepted.validUntil + 1 },
      ),
    ).not.toBe('accepted');
  });
});
