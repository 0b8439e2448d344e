// The checks that both entries of the verifier must pass.
import { fails, same } from './check.mjs';

const expectedOf = ({ composeHash, osImage, kmsRoot }) => ({
  composeHash,
  osImageHash: osImage,
  kmsRoots: [kmsRoot],
});

const optionsOf = ({ recordedSources, knownImages }, { collateral, images, tdxRoot }) => ({
  accept: ['simulated'],
  roots: [tdxRoot],
  sources: recordedSources(collateral),
  images: knownImages(images),
});

export async function checkVerifier(library, given) {
  const verify = (expected) => library.verifyUrl(given.applicationUrl, expected, optionsOf(library, given));
  const { summary } = await verify(expectedOf(given));
  same('the verdict', summary, 'SIMULATED, application, operating system and KMS as expected, connection not checked');
  const otherCode = { ...expectedOf(given), composeHash: '00'.repeat(32) };
  await fails('another compose file', () => verify(otherCode), /^COMPOSE_HASH_MISMATCH/);
  await fails('a malformed expect file', () => verify('{"version":1,}'), /line 1, column 13: trailing comma/);

  const checkChain = (purpose) => {
    const { appId, kmsRootPublicKey: rootPublicKey } = given;
    library.verifySignatureChain(given.chainedKey, { appId, appEpoch: 0, rootPublicKey, purpose });
  };
  checkChain('probe');
  await fails('a chain for another purpose', () => checkChain('other'), /^SIGNATURE_CHAIN_MISMATCH/);

  // A page cannot see the server's certificate.
  if ('document' in globalThis) return;
  const { tlsKey } = await library.verifyUrl(given.agentUrl, expectedOf(given), optionsOf(library, given));
  same('the TLS key', tlsKey.spki, given.agentSpki);
}
