import { claim, isSystemReady } from '../../attestation/event-log/boundary.js';
import { measuresEvents } from '../../attestation/evidence/measured-events.js';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.js';
import { kmsRootIn } from '../../attestation/event-log/kms-root.js';
import { keyProviderInfoOf } from '../../attestation/sev-snp/mr-config.js';
import type { Keyring } from '../keyring.js';

/** How far a machine had booted when it made its evidence. What is not measured may only speak against it. */
export interface BootState {
  readonly stage: 'without keys' | 'opening its disk' | 'running';
  readonly isMeasured: boolean;
  /** The epoch of the root that it names as its key provider; null for none, and for any other provider. */
  readonly root: number | null;
  readonly isRootMeasured: boolean;
}

export function bootStateOf(verified: VerifiedAttestation, keyring: Keyring): BootState {
  const { platform, attestation } = verified;
  const events = attestation.stack.runtimeEvents;
  const provider = claim(events, 'key-provider');
  const isMeasured = measuresEvents(verified);
  // The launch of an SEV-SNP guest covers its pin.
  const launched = platform.kind === 'sev-snp' ? kmsRootIn(keyProviderInfoOf(platform.mrConfig)) : null;
  const root = keyring.epochOf(launched ?? kmsRootIn(provider) ?? new Uint8Array());
  const booting = provider.length === 0 ? 'without keys' : 'opening its disk';
  return {
    stage: isSystemReady(events) ? 'running' : booting,
    isMeasured,
    root: root < 0 ? null : root,
    isRootMeasured: isMeasured || launched !== null,
  };
}
