import { HttpClient } from '../../../http/client/client.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { type Outcome, PATIENCE_MS, type Trial, trial } from './trial.ts';

const MAX_ANSWER = 1024 * 1024;

/**
 * Asks the image server, if there is one, for an image that does not exist. Its outage is a warning: the KMS is ready
 * without it, and serves the machines whose images need no download.
 */
export function tryImageServer({ image: { verify, downloadUrl } }: KmsConfig): readonly Promise<Trial>[] {
  if (!verify || downloadUrl === null) return [];
  const url = downloadUrl.replaceAll('{OS_IMAGE_HASH}', '0'.repeat(64));
  return [trial('image server', new URL(downloadUrl).origin, () => ask(url))];
}

async function ask(url: string): Promise<Outcome> {
  const away = (cause: string): Outcome => ({
    status: 'warning',
    says: `machines whose OS image must be downloaded get no keys: ${cause}`,
    untried: 'whether an application needs the image server',
  });
  const http = new HttpClient();
  try {
    const { status } = await http.request(url, { timeoutMs: PATIENCE_MS, maxBytes: MAX_ANSWER });
    if (status >= 500 || status === 401) return away(`it answers with status ${status}`);
    return { status: 'ok', says: 'responds; no image was downloaded' };
  } catch (error) {
    return away(messageChain(error));
  } finally {
    await http.close();
  }
}
