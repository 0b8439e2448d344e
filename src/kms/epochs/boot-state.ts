import { claim, isSystemReady } from '../../attestation/event-log/boundary.ts';
import { measuredAppEpoch } from '../../attestation/evidence/app-epoch.ts';
import { measuresEvents } from '../../attestation/evidence/measured-events.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { kmsRootIn } from '../../attestation/event-log/kms-root.ts';
import { keyProviderInfoOf } from '../../attestation/sev-snp/mr-config.ts';
import type { Keyring } from '../keys/keyring.ts';

/** How far a machine had booted when it made its evidence. A value that is not measured may be used only to refuse it. */
export interface BootState {
  readonly stage: 'without keys' | 'opening its disk' | 'running';
  /** True if the hardware vouches for the events from which `stage` is read. */
  readonly isMeasured: boolean;
  /** The epoch of the root that it names as its key provider; null for none, and for any other provider. */
  readonly root: number | null;
  /** True if the hardware vouches for `root`. */
  readonly isRootMeasured: boolean;
  /** The measured app epoch; null if it is unknown. */
  readonly appEpoch: number | null;
}

/** Reads from a machine's evidence how far it had booted, and which epochs it names as its own. */
export function bootStateOf(verified: VerifiedAttestation, keyring: Keyring): BootState {
  const { platform, attestation } = verified;
  const events = attestation.stack.runtimeEvents;
  const provider = claim(events, 'key-provider');
  const isMeasured = measuresEvents(verified);
  // SEV-SNP measures no events, but the configuration that a guest was launched with names its pinned root.
  const launchedPin = platform.kind === 'sev-snp' ? kmsRootIn(keyProviderInfoOf(platform.mrConfig)) : null;
  const root = keyring.epochOf(launchedPin ?? kmsRootIn(provider) ?? new Uint8Array());
  const stageOfBoot = provider.length === 0 ? 'without keys' : 'opening its disk';
  return {
    stage: isSystemReady(events) ? 'running' : stageOfBoot,
    isMeasured,
    root: root < 0 ? null : root,
    isRootMeasured: isMeasured || launchedPin !== null,
    appEpoch: measuredAppEpoch(verified),
  };
}
