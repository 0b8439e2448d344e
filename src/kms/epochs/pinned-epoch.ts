import { equalBytes } from '../../lib/encoding/bytes.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { WantedEpochs } from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';

/**
 * Applies a caller's pin of a root CA to the epochs that it asks for. A caller that pins an earlier root gets that
 * root's keys by default, and may not ask for those of a later root. The reason is that whoever has the retired root
 * key could pose as the KMS to this caller.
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
      `the caller pins the root of epoch ${pinned}, but asks for keys of the later root epoch ${rootEpoch}: to get those keys, pin the root of epoch ${rootEpoch}`,
    );
  return { ...wanted, rootEpoch };
}
