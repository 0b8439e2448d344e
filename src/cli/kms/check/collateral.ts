import { DEFAULT_PCCS_URL } from '../../../attestation/dcap/ask-pccs.js';
import { pccsBase, ROOT_CRL_PATH } from '../../../attestation/dcap/pccs-answers.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { readConfiguredText } from '../../../lib/config/load-file.js';
import { trustRoots } from '../../../verifier/config/trust.js';
import { messageChain } from '../../../lib/errors/base.js';
import { COLLATERAL_ENDS_SOON } from '../../../kms/readiness/checks.js';
import { SILENT } from '../../../lib/log/log.js';
import { CollateralFile, MAX_FILE_BYTES } from '../../../verifier/collateral/collateral-file.js';
import { acceptanceOf } from '../../../verifier/collateral/collateral-source.js';
import { getOfPccs } from '../../../verifier/collateral/pccs-endpoint.js';
import { HttpClient } from '../../../http/client/client.js';
import { addressOf } from '../../../http/client/failures.js';
import { contentsOfText } from '../../collateral/contents.js';
import { PATIENCE_MS, type Trial, trial } from './trial.js';

const MAX_ANSWER = 8 * 1024 * 1024;

/** Whether the vendors' data about machines can be had: from each service, or from the file that replaces them. */
export function tryCollateral({ attestation }: KmsConfig): readonly Promise<Trial>[] {
  const { collateralFile, pccsUrls } = attestation;
  if (collateralFile !== null)
    return [
      trial('collateral', collateralFile, async () => {
        void new CollateralFile(collateralFile, () => undefined);
        return judgeFile(collateralFile, attestation);
      }),
    ];
  const urls = pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls;
  return urls.map((url) => {
    const asked = pccsBase(url) + ROOT_CRL_PATH;
    return trial('collateral', `GET ${addressOf(asked)}`, async () => {
      const { status } = await getOfPccs(new HttpClient(), url, asked, {
        maxBytes: MAX_ANSWER,
        timeoutMs: PATIENCE_MS,
      });
      // Intel's own service does not have this path, and says so.
      return status >= 500 ? { status: 'failed', says: `answers ${status}` } : { says: 'answers' };
    });
  });
}

/** A warning at most, as in readiness: machines of other kinds may still be verified. */
async function judgeFile(
  path: string,
  { rootCa, collateralCache: { maxAgeSeconds } }: KmsConfig['attestation'],
): Promise<Pick<Trial, 'status' | 'says'>> {
  const now = Date.now() / 1000;
  try {
    const accept = acceptanceOf({ root: trustRoots(rootCa, SILENT, true).tdx, clock: () => now, maxAgeSeconds });
    const { sets } = await contentsOfText(readConfiguredText(path, MAX_FILE_BYTES));
    const end = Math.min(...sets.map(([wanted, collateral]) => accept(collateral, wanted).validUntil));
    if (end - now >= COLLATERAL_ENDS_SOON) return { status: 'ok', says: 'can be read' };
    return { status: 'warning', says: `ends at ${new Date(end * 1000).toISOString()}: renew it` };
  } catch (error) {
    return { status: 'warning', says: `TDX machines are refused: ${messageChain(error)}` };
  }
}
