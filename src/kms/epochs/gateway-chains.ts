// A guest trusts only the root that it booted under, and a gateway only the last certificate of its own chain. These
// chains let the two accept each other while they are on different roots (spec/rotation.md section 3).
import { issueRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { Validity } from '../../lib/x509/validity.js';
import type { Authorization } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';

export type GatewayRole = 'gateway' | 'guest';

/** The subjects that upstream's gateway and boot flow ask for. Anybody may use them, since links are public anyway. */
const ROLES = new Map<string | undefined, GatewayRole>([
  ['dstack-gateway', 'gateway'],
  ['dstack-guest-agent', 'guest'],
]);

/** undefined for a certificate that is not for a registration with a gateway. */
export function gatewayRole(subject: string | undefined, { gatewayAppId }: Authorization): GatewayRole | undefined {
  return gatewayAppId === '' ? undefined : ROLES.get(subject);
}

/**
 * The certificates that follow the application's CA in a chain, PEM. An ordinary chain ends with the signing root. A
 * guest's chain has links from the earlier roots before that. A gateway's has those links too, but ends with the oldest
 * root in use. No link comes from a leaked root.
 * @param signer the epoch of the root that signed the application's CA
 * @param oldest the epoch of the oldest root in use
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
  const oldestSafe = Math.min(signer, Math.max(oldest, firstSafe));
  const firstLinked = Math.max(firstSafe, Math.min(oldestSafe, signer - MAX_ROOT_LINKS));
  // Each earlier root signs its link directly, because webpki counts links towards the path length.
  const links = keyring.epochs
    .slice(firstLinked, signer)
    .flatMap((earlier) => issueRootLinks([earlier.rootCa, rootCa], validity));
  const lastRoot = keyring.at(role === 'gateway' ? oldestSafe : signer);
  return [...links.toReversed(), lastRoot.rootCa.certificatePem];
}
