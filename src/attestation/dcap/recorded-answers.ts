import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { type CollateralGetter, collateralKey, type CollateralRequest, type QuoteCollateral } from '../collateral.ts';
import { assembleCollateral, isSuccess, type PccsAnswer, pccsTargets, rootCrlLocation } from './pccs-answers.ts';
import { parseRecording, type RecordedAnswer, targetOf } from '../recording.ts';
import { chainOfHost, type HostChain, recordedChains } from './pck-answers.ts';

/**
 * Collateral from recorded HTTP answers, for machines without access to a collateral service: a JSON list of {"url",
 * "status", "headers": {name: value}, "body_base64"}. Only path and query of each URL are compared.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID when the text is not such a list
 */
export function recordedAnswers(text: string): CollateralGetter {
  const recorded = parseRecording(text);
  const assembled = new BoundedMap<QuoteCollateral>({ capacity: 32, maxKeyLength: 64 });
  let chains: readonly HostChain[] | undefined;
  return {
    getCollateral: async (request) =>
      assembled.getOrCreate(collateralKey(request), () => collateralFrom(recorded, request)),
    getPckChain: async (request) => chainOfHost((chains ??= recordedChains(recorded)), request),
  };
}

function collateralFrom(recorded: readonly RecordedAnswer[], request: CollateralRequest): QuoteCollateral {
  const targets = pccsTargets(request);
  const qeIdentity = lookUp(recorded, targets.qeIdentity);
  return assembleCollateral({
    pckCrl: lookUp(recorded, targets.pckCrl),
    tcbInfo: lookUp(recorded, targets.tcbInfo),
    qeIdentity,
    rootCaCrl: rootCrl(recorded, targets.rootCaCrl, qeIdentity),
  });
}

function rootCrl(recorded: readonly RecordedAnswer[], target: string, qeIdentity: PccsAnswer): PccsAnswer {
  const served = recorded.find((answer) => answer.target.endsWith(target) && isSuccess(answer));
  if (served !== undefined) return served;
  const location = rootCrlLocation(qeIdentity);
  return lookUp(recorded, location === null ? target : targetOf(location));
}

function lookUp(recorded: readonly RecordedAnswer[], target: string): PccsAnswer {
  const found = recorded.find((answer) => answer.target.endsWith(target));
  if (found === undefined) throw new CollateralError('COLLATERAL_UNAVAILABLE', `no recorded answer for ${target}`);
  return found;
}
