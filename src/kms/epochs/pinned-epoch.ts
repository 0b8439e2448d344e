import { equalBytes } from '../../lib/encoding/bytes.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type { WantedEpochs } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';

/**
 * The epochs of a request from a caller that pins a root CA. It keeps the keys of that root while the policy allows it,
 * and gets none of a later root: whoever has a retired key could impersonate the KMS to this caller.
 * @param pin SubjectPublicKeyInfo; empty for none
 * @throws ServiceError INVALID_ARGUMENT
 */
export function epochsUnderPin(keyring: Keyring, pin: Uint8Array, wanted: WantedEpochs): WantedEpochs {
  if (pin.length === 0 || equalBytes(keyring.current.rootCaKey.spki, pin)) return wanted;
  const pinned = keyring.epochOf(pin);
  if (pinned < 0)
    throw invalidArgument('pinned_ca_pubkey is not a root of this KMS: check the pin and the URL of the KMS');
  const rootEpoch = wanted.rootEpoch ?? pinned;
  if (rootEpoch > pinned)
    throw invalidArgument(
      `the caller pins the root of epoch ${pinned}: pin that of epoch ${rootEpoch} to get its keys`,
    );
  return { ...wanted, rootEpoch };
}
