import * as library from 'dstack-node/verify';
import { same } from './check.mjs';
import { checkVerifier, expectedOf, optionsOf } from './verifier.mjs';

export async function probe(given) {
  await checkVerifier(library, given);
  // A page cannot see the server's certificate.
  if ('document' in globalThis) return;
  const expected = { ...expectedOf(given), connection: true };
  const { tlsKey } = await library.verifyUrl(given.agentUrl, expected, optionsOf(library, given));
  same('the TLS key', tlsKey.spki, given.agentSpki);
}
