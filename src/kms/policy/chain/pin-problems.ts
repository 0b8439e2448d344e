// Pins cannot be edited and the quorum hides a lost vote, so the operator must learn of both while keys still flow.
import type { ChainConfig } from '../../config/chain-config.ts';
import { pinWarnings } from '../../health/pin-endings.ts';
import type { Problem } from '../../health/readiness.ts';
import type { Line } from './endpoint.ts';
import { diagnosed } from '../../../lib/errors/diagnostic.ts';

/** @param now milliseconds since the Unix epoch */
export function endingPins({ providerCas }: ChainConfig, now: number): readonly Problem[] {
  return [...providerCas].flatMap(([url, pems]) => pinWarnings(pems, now, new URL(url).origin));
}

/** @param lines by endpoint */
export function refusedPins({ rpcUrls, providerCas }: ChainConfig, lines: readonly Line[]): readonly Problem[] {
  return rpcUrls.flatMap((url, index): Problem[] => {
    const refusal = lines[index]?.certificateRefusal ?? null;
    if (refusal === null || !providerCas.has(url)) return [];
    const reason = 'the pinned CAs of a chain endpoint do not vouch for it';
    const detail = diagnosed(`no vote from ${refusal}`, 'CHAIN_CA_CHANGED');
    return [{ status: 'warning', reason, detail }];
  });
}
