// A guest trusts only the root that it booted under, and a gateway only the last certificate of its own chain. These
// chains let the two accept each other while they are on different roots (spec/rotation.md section 3).
// A *link* is a certificate in which an earlier root signs a later one.
import { issueRootLinks, MAX_ROOT_LINKS } from '../../lib/x509/root-links.ts';
import type { Validity } from '../../lib/x509/validity.ts';
import type { Authorization } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';

export type GatewayRole = 'gateway' | 'guest';

/** The subjects that upstream's gateway and boot flow ask for. Anybody may use them, since links are public anyway. */
const ROLES = new Map<string | undefined, GatewayRole>([
  ['dstack-gateway', 'gateway'],
  ['dstack-guest-agent', 'guest'],
]);

/**
 * Tells from a requested certificate's subject whether it is for a gateway, or for a guest that registers with one.
 * Returns undefined for any other subject, and if the policy names no gateway.
 */
export function gatewayRole(subject: string | undefined, { gatewayAppId }: Authorization): GatewayRole | undefined {
  return gatewayAppId === '' ? undefined : ROLES.get(subject);
}

/**
 * Returns the certificates that follow the application's CA in a chain, PEM. Without a `role`, that is only the signing
 * root. A guest gets links from earlier roots to the signing root, and then the signing root. A gateway gets the same
 * links, and then the oldest root in use. No link comes from a root that had leaked before the signing root was made.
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
  // Each earlier root signs the signing root directly. A series of links would not do, because the TLS library webpki
  // counts each of them towards the limit on the path length.
  const links = keyring.epochs
    .slice(firstLinked, signer)
    .flatMap((earlier) => issueRootLinks([earlier.rootCa, rootCa], validity));
  const lastRoot = keyring.at(role === 'gateway' ? oldestSafe : signer);
  return [...links.toReversed(), lastRoot.rootCa.certificatePem];
}
