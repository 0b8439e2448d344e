import * as library from '@dstack/sdk/verify';
import { fails } from './check.mjs';
import { checkVerifier, expectedOf, optionsOf } from './verifier.mjs';

export async function probe(given) {
  await checkVerifier(library, given);
  // A browser tells a page no reason.
  if ('document' in globalThis) return;
  const ofAgent = () => library.verifyUrl(given.agentUrl, expectedOf(given), optionsOf(library, given));
  await fails("the agent's own certificate", ofAgent, /^UNAVAILABLE: .*certificate/);
}
