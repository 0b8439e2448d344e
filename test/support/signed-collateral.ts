import { createHash } from 'node:crypto';
import type { CollateralRequest, QuoteCollateral } from '../../src/attestation/collateral.ts';
import { createDevelopmentCollateral, UP_TO_DATE } from '../../src/simulator/tdx/tdx-collateral.ts';
import { DEVELOPMENT_MACHINE } from '../../src/simulator/tdx/tdx-machine.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { developmentCertificate } from '../../src/simulator/development-certificate.ts';
import { seededKey } from '../../src/simulator/seeded-keys.ts';
import {
  createDevelopmentTdxPki,
  pckCrl,
  type RevocableCertificate,
  rootCaCrl,
} from '../../src/simulator/tdx/tdx-pki.ts';

const SEED = createHash('sha256').update('seed of the collateral tests').digest();
export const pki = createDevelopmentTdxPki(SEED);
export const NOW = 1_800_000_000;
export const DAY = 86_400;
export const WANTED: CollateralRequest = { tee: 'tdx', fmspc: DEVELOPMENT_MACHINE.fmspc, ca: 'platform' };

/**
 * Collateral issued a day before `at` and valid for 30 days after it. `change` is applied to the TCB info before
 * signing.
 */
export function signedCollateral(
  at: number = NOW,
  change: Record<string, unknown> = {},
  revoked: RevocableCertificate | null = null,
): QuoteCollateral {
  const collateral = createDevelopmentCollateral(pki, { now: at }, { ...UP_TO_DATE, revoked });
  const tcbInfo = JSON.stringify({ ...(JSON.parse(collateral.tcbInfo) as object), ...change });
  return { ...collateral, tcbInfo, tcbInfoSignature: pki.keys.tcbSigner.sign(Buffer.from(tcbInfo, 'utf8')) };
}

/** The same with revocation lists that are dated as Intel's are. Those of the simulator never change their dates. */
export function datedCollateral(
  at: number = NOW,
  change: Record<string, unknown> = {},
  revoked: RevocableCertificate | null = null,
): QuoteCollateral {
  const window = { thisUpdate: at - DAY, nextUpdate: at + 30 * DAY + 1 };
  const lists = { rootCaCrl: rootCaCrl(pki, revoked, window), pckCrl: pckCrl(pki, revoked, window) };
  return { ...signedCollateral(at, change, revoked), ...lists };
}

/** The same with one bit of the TCB info's signature changed. */
export function forged(collateral: QuoteCollateral): QuoteCollateral {
  const tcbInfoSignature = Uint8Array.from(collateral.tcbInfoSignature);
  tcbInfoSignature[40] = (tcbInfoSignature[40] ?? 0) ^ 1;
  return { ...collateral, tcbInfoSignature };
}

/** The same collateral signed with another key that the root certified. */
export function signedByAnother(collateral: QuoteCollateral): QuoteCollateral {
  const key = seededKey(SEED, 'p256', 'another signer');
  const signer = { commonName: 'Another TCB Signing', key, serial: 9, isCa: false, extensions: [] };
  const chain =
    certificatePem(developmentCertificate(signer, { commonName: 'Development TDX Root CA', key: pki.keys.root })) +
    certificatePem(pki.root);
  const sign = (text: string): Uint8Array => key.sign(Buffer.from(text, 'utf8'));
  return {
    ...collateral,
    tcbInfoIssuerChain: chain,
    tcbInfoSignature: sign(collateral.tcbInfo),
    qeIdentityIssuerChain: chain,
    qeIdentitySignature: sign(collateral.qeIdentity),
  };
}
