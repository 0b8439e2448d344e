// A guest trusts only the root that it booted under, and a gateway only the last certificate of its own chain. These
// chains let the two accept each other while they are on different roots (spec/rotation.md section 3).
import { issueRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { Validity } from '../../lib/x509/validity.js';
import type { Authorization } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';

export type GatewayRole = 'gateway' | 'guest';

/** The subjects that upstream's gateway and boot flow ask for. A link only says what the KMS publishes anyway. */
const ROLES = new Map<string | undefined, GatewayRole>([
  ['dstack-gateway', 'gateway'],
  ['dstack-guest-agent', 'guest'],
]);

/** undefined for a certificate that is not for a registration with a gateway. */
export function gatewayRole(subject: string | undefined, { gatewayAppId }: Authorization): GatewayRole | undefined {
  return gatewayAppId === '' ? undefined : ROLES.get(subject);
}

/**
 * The certificates after the application's CA, PEM. Each earlier root signs its link directly, since webpki counts
 * links towards the path length.
 * @param signer the epoch of the root that signed that CA; `oldest` that of the oldest root in use
 */
export function rootsOfChain(
  role: GatewayRole | undefined,
  { signer, oldest }: { readonly signer: number; readonly oldest: number },
  keyring: Keyring,
  validity: Validity,
): readonly string[] {
  const { rootCa } = keyring.at(signer);
  if (role === undefined) return [rootCa.certificatePem];
  const firstSafe = keyring.firstSafeEpoch(signer);
  const anchor = Math.min(signer, Math.max(oldest, firstSafe));
  const links = keyring.epochs
    .slice(Math.max(firstSafe, Math.min(anchor, signer - MAX_ROOT_LINKS)), signer)
    .flatMap((earlier) => issueRootLinks([earlier.rootCa, rootCa], validity));
  return [...links.toReversed(), keyring.at(role === 'gateway' ? anchor : signer).rootCa.certificatePem];
}
