import { DEFAULT_PCCS_URL } from '../../../attestation/dcap/ask-pccs.js';
import { pccsBase, ROOT_CRL_PATH } from '../../../attestation/dcap/pccs-answers.js';
import type { KmsConfig } from '../../../config/kms-config.js';
import { CollateralFile } from '../../../outbound/collateral/collateral-file.js';
import { HttpClient } from '../../../outbound/http/client.js';
import { placeOf } from '../../../outbound/http/failures.js';
import { PATIENCE_MS, type Trial, trial } from './trial.js';

const MAX_ANSWER = 8 * 1024 * 1024;

/** Whether the vendors' data about machines can be had: from each service, or from the file that replaces them. */
export function tryCollateral({ attestation }: KmsConfig): readonly Promise<Trial>[] {
  const { collateralFile, pccsUrls } = attestation;
  if (collateralFile !== null)
    return [
      trial('collateral', collateralFile, async () => {
        void new CollateralFile(collateralFile, () => undefined);
        return { says: 'can be read' };
      }),
    ];
  const urls = pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls;
  return urls.map((url) => {
    const asked = pccsBase(url) + ROOT_CRL_PATH;
    return trial('collateral', `GET ${placeOf(asked)}`, async () => {
      const { status } = await new HttpClient().request(asked, { maxBytes: MAX_ANSWER, timeoutMs: PATIENCE_MS });
      // Intel's own service does not have this path, and says so.
      return status >= 500 ? { status: 'failed', says: `answers ${status}` } : { says: 'answers' };
    });
  });
}
