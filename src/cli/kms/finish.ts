import { setTimeout as delay } from 'node:timers/promises';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';
import { callFinish, isServing, kmsUrl, secureUrl } from './onboard-client.ts';

/** Milliseconds in which a KMS is back on its port with TLS. */
const SWITCH_MS = 30_000;
const AGAIN_MS = 200;

/** `dstack kms finish`: ends onboarding, and waits until the KMS serves. */
export async function finishKms(address: string): Promise<CommandResult> {
  const url = kmsUrl(address);
  await callFinish(url);
  const secure = secureUrl(url);
  const until = performance.now() + SWITCH_MS;
  while (!(await isServing(secure))) {
    if (performance.now() > until)
      throw new CommandError(
        'UNAVAILABLE',
        `onboarding is finished, but ${secure.origin} does not serve yet: see its log`,
      );
    await delay(AGAIN_MS);
  }
  return { text: [`The KMS serves ${secure.origin}.`], json: { url: secure.origin } };
}
