import { hex } from '../../lib/encoding/hex.ts';
import type { CollateralGetter, CollateralRequest, QuoteCollateral } from '../collateral.ts';
import type { RecordedAnswer } from '../recording.ts';
import { pccsTargets } from './pccs-answers.ts';
import { answerOfPckChain } from './pck-answers.ts';

type Answer = Omit<RecordedAnswer, 'target'>;

/**
 * Splits collateral into the HTTP answers it can be assembled from again (notes/attestation.md section 6.6), for a
 * recording.
 * @param base URL the recording names as the source, without a slash at its end
 */
export function answersOfCollateral(
  collateral: QuoteCollateral,
  wanted: CollateralRequest,
  base: string,
): readonly Answer[] {
  const targets = pccsTargets(wanted);
  return [
    answer(base + targets.pckCrl, collateral.pckCrl, { 'SGX-PCK-CRL-Issuer-Chain': collateral.pckCrlIssuerChain }),
    answer(base + targets.tcbInfo, signedBody('tcbInfo', collateral.tcbInfo, collateral.tcbInfoSignature), {
      'TCB-Info-Issuer-Chain': collateral.tcbInfoIssuerChain,
    }),
    answer(
      base + targets.qeIdentity,
      signedBody('enclaveIdentity', collateral.qeIdentity, collateral.qeIdentitySignature),
      {
        'SGX-Enclave-Identity-Issuer-Chain': collateral.qeIdentityIssuerChain,
      },
    ),
    answer(base + targets.rootCaCrl, Buffer.from(hex(collateral.rootCaCrl), 'latin1'), {}),
  ];
}

function answer(url: string, body: Uint8Array, chains: Readonly<Record<string, string>>): Answer {
  const headers = Object.fromEntries(
    Object.entries(chains).map(([name, pem]) => [name, encodeURIComponent(pem)] as const),
  );
  return { url, status: 200, headers, body };
}

/** The signed text is inserted unchanged: serialising it again could break the signature (trap T16). */
export function signedBody(key: string, text: string, signature: Uint8Array): Uint8Array {
  return Buffer.from(`{"${key}":${text},"signature":"${hex(signature)}"}`, 'utf8');
}

/**
 * A getter that hands everything it delivers to `record`, as HTTP answers.
 * @param base as for `answersOfCollateral`
 */
export function recordingCollateral(
  source: CollateralGetter,
  base: string,
  record: (answer: Answer) => void,
): CollateralGetter {
  return {
    async getCollateral(wanted, genuine) {
      const found = await source.getCollateral(wanted, genuine);
      for (const one of answersOfCollateral(found, wanted, base)) record(one);
      return found;
    },
    async getPckChain(wanted) {
      const pem = (await source.getPckChain?.(wanted)) ?? null;
      if (pem !== null) record(answerOfPckChain(pem, wanted, base));
      return pem;
    },
  };
}
