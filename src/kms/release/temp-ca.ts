import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import type { ServedRoots } from '../epochs/served-roots.ts';
import type { SelfAuthorization } from '../self/self-authorization.ts';
import type { ShownRoots } from '../epochs/shown-roots.ts';
import type { ClientHello } from '../../http/caller/tls-session.ts';

/** All PEM. The key is public by design (notes/kms.md section 10). */
export interface TempCa {
  readonly tempCaCert: string;
  readonly tempCaKey: string;
  readonly rootCaCert: string;
  readonly rootLinks: readonly string[];
}

/**
 * GetTempCaCert (notes/kms.md section 13.5).
 * @throws ServiceError INTERNAL_ERROR when this KMS is no longer allowed; AppraisalError RELEASE_GATE_CLOSED
 */
export function createTempCa(
  { keys, keyring }: ServedRoots,
  self: SelfAuthorization,
  shown: ShownRoots,
): (hello: ClientHello | undefined) => Promise<TempCa> {
  const temporary = { tempCaCert: keys.tmpCa.certificatePem, tempCaKey: p256KeyToPem(keys.tmpCaKey) };
  return async (hello) => {
    await self.checkGate();
    const epoch = shown.epochFor(hello);
    return { ...temporary, rootCaCert: keyring.at(epoch).rootCa.certificatePem, rootLinks: shown.linksTo(epoch) };
  };
}
