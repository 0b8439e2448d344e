import type { AdmissionRules } from '../admission/admit.ts';
import { explainRefusal, type Refusal, refusedMachine } from './explain-refusal.ts';
import { refusalKey, RefusalList } from './refusal-list.ts';
import type { Log } from '../../lib/log/log.ts';

const KMS_ADVICE =
  'compute the measurement from image and compose file: whoever is registered as a KMS gets the root keys';

/** Refused machines: what `dstack kms refused` shows, and one log line for each that is new. No caller waits for it. */
export function createRefusals(
  rules: AdmissionRules,
  { log, clock }: { readonly log: Log; readonly clock: () => number },
): { readonly list: RefusalList; readonly refused: NonNullable<AdmissionRules['refused']> } {
  const list = new RefusalList();
  const report = (refusal: Refusal): void => {
    const subject = refusal.as === 'app' ? 'an application' : 'a KMS';
    if (list.add(refusal, clock())) log.warn(fieldsOf(refusal), `refused ${subject}`);
  };
  // Finding the reasons takes long when an image has to be fetched. Equal refusals are not counted meanwhile.
  const underWay = new Set<string>();
  return {
    list,
    refused: (request, info, error) => {
      const key = refusalKey(refusedMachine(request, info));
      if (underWay.has(key)) return;
      underWay.add(key);
      void explainRefusal(request, info, error, rules)
        .then(report)
        .finally(() => underWay.delete(key));
    },
  };
}

function fieldsOf({ as, info, reasons, changes }: Refusal): object {
  const { teeVariant: platform, appId, composeHash, osImageHash, deviceId, mrAggregated } = info;
  return {
    platform,
    appId,
    composeHash,
    osImageHash,
    deviceId,
    ...(as === 'kms' ? { mrAggregated, advice: KMS_ADVICE } : {}),
    reasons: reasons.map(({ code, text }) => `${code}: ${text}`),
    toRegister: changes.map(({ place, text }) => `${place}: ${text}`),
  };
}
