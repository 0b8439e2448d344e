import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import { type CollateralGetter, collateralKey, type CollateralRequest, type QuoteCollateral } from '../collateral.ts';
import { isRecordingText, parseRecording } from '../recording.ts';
import { pckCaOf } from '../tdx/pck-extension.ts';
import { parseTcbInfo } from './tcb-info.ts';

/** DCAP collateral with the platform that it is for. */
export type CollateralSet = readonly [CollateralRequest, QuoteCollateral];

/**
 * Every complete set in a file of collateral, unverified.
 * @param collateral reads from `text`
 * @throws CollateralError, VerificationError
 */
export async function recordedSets(text: string, collateral: CollateralGetter): Promise<readonly CollateralSet[]> {
  if (!isRecordingText(text)) {
    const single = await collateral.getCollateral({ tee: 'tdx', fmspc: new Uint8Array(6), ca: 'platform' });
    return [[subjectOf(single), single]];
  }
  // A recording does not say which CA belongs to which kind of platform. So all combinations are tried, and those that
  // are incomplete are skipped.
  const sets = new Map<string, CollateralSet>();
  for (const wanted of subjectsOfRecording(text)) {
    const found = await collateral.getCollateral(wanted).catch(ignoreUnavailable);
    if (found !== null) sets.set(collateralKey(subjectOf(found)), [subjectOf(found), found]);
  }
  return [...sets.values()];
}

function ignoreUnavailable(error: unknown): null {
  if (error instanceof CollateralError && error.code === 'COLLATERAL_UNAVAILABLE') return null;
  throw error;
}

/**
 * The platform that collateral is for.
 * @throws VerificationError TCB_INFO_MALFORMED, CRL_MALFORMED
 */
function subjectOf({ tcbInfo, pckCrl }: QuoteCollateral): CollateralRequest {
  const { id, fmspc } = parseTcbInfo(tcbInfo);
  return { tee: id === 'TDX' ? 'tdx' : 'sgx', fmspc, ca: pckCaOf(parseCrl(pckCrl).issuerRaw) };
}

/**
 * All combinations that the answers of a recording allow: each TCB info with each PCK list.
 * @throws CollateralError
 */
function subjectsOfRecording(text: string): readonly CollateralRequest[] {
  const targets = parseRecording(text).map(({ target }) => target);
  const cas = (['processor', 'platform'] as const).filter((ca) =>
    targets.some((target) => target.includes(`/pckcrl?ca=${ca}&`)),
  );
  const found = new Map<string, CollateralRequest>();
  for (const target of targets) {
    const [, tee, fmspc] = /\/(tdx|sgx)\/certification\/v4\/tcb\?fmspc=([0-9A-Fa-f]{12})$/.exec(target) ?? [];
    if ((tee !== 'tdx' && tee !== 'sgx') || fmspc === undefined) continue;
    for (const ca of cas)
      found.set(`${tee} ${fmspc.toUpperCase()} ${ca}`, { tee, ca, fmspc: Uint8Array.from(Buffer.from(fmspc, 'hex')) });
  }
  return [...found.values()];
}
